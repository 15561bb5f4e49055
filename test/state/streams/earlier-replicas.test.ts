import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { ClusterError } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { ReplicatedStreams } from '../../../src/state/streams/replication/replicated-streams.ts';
import { StreamDirectory } from '../../../src/state/streams/stream-directory.ts';
import { ReplicaCluster } from './replica-cluster.ts';

describe('a stream whose leader runs an earlier release', () => {
  let nodes: ReplicaCluster;
  let lines: string[];

  beforeEach(async () => {
    lines = [];
    const note = (level: string) => (text: string, fields?: object) => {
      if (fields !== undefined && 'stream' in fields) lines.push(`${level}: ${text}`);
    };
    nodes = new ReplicaCluster(['a', 'b', 'c'], {
      logger: { ...silentLogger, warn: note('warn'), info: note('info') },
    });
    await nodes.start('a', 'b');
    await nodes.define('a', { copies: 2 });
    await nodes.append('a', 'the first');
  });

  afterEach(() => {
    mock.restoreAll();
    nodes.killAll();
  });

  it('keeps an old replica without a warning, and deletes it after the upgrade @slow', async () => {
    await nodes.start('c');
    nodes.cluster.kill('b', 'reset');
    await nodes.cluster.pass(12_000);
    assert.equal((await nodes.info('a')).copy, 'c');
    pretendOnlyBIsUpdated();
    await nodes.start('b');
    await nodes.cluster.pass(2000);
    assert.deepEqual(lines, ['info: an old replica of a stream stays until the nodes of the stream are upgraded']);
    assert.deepEqual(nodes.holders(), ['a', 'b', 'c']);
    mock.restoreAll();
    await nodes.cluster.pass(1000);
    assert.deepEqual(nodes.holders(), ['a', 'c']);
  });

  it('warns that a replica with lost files waits for the upgrade, and then resyncs it @slow', async () => {
    pretendOnlyBIsUpdated();
    nodes.cluster.disk('b').remove(/jobs.*\.segment$/);
    await nodes.cluster.pass(20_000);
    assert.equal(lines.filter((line) => /^warn: .*update the leader/.test(line)).length, 1, lines.join('\n'));
    assert.doesNotMatch(lines.join('\n'), /not agreed/);
    mock.restoreAll();
    await nodes.cluster.pass(10_000);
    assert.equal((await nodes.append('a', 'the last')).copies, 2);
  });

  /** An earlier release offers its data folder without details, and serves no check. */
  function pretendOnlyBIsUpdated(): void {
    const dataNodes = Reflect.get(StreamDirectory.prototype, 'dataNodes');
    mock.method(StreamDirectory.prototype, 'dataNodes', function earlier(this: StreamDirectory) {
      return dataNodes.call(this).map((node) => Object.assign(node, { isCurrent: node.name === 'b' }));
    });
    const error = new ClusterError('incompatible', 'method check is not served');
    mock.method(ReplicatedStreams.prototype, 'check', () => Promise.reject(error));
    lines.length = 0;
  }
});

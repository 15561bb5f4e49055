import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import { ReplicaCluster } from './replica-cluster.ts';

describe('the replicas of a strict stream after a restart of all nodes', () => {
  let nodes: ReplicaCluster;
  let lines: string[];

  beforeEach(async () => {
    nodes = new ReplicaCluster(['a', 'b', 'c']);
    await nodes.start('a', 'b', 'c');
    await nodes.define('a', { copies: 3, strict: true });
    await nodes.append('a', 'one');
    nodes.killAll();
    lines = [];
    const warn = (text: string, fields?: object): void => {
      if (fields !== undefined && 'error' in fields) lines.push(`${text}: ${String(fields.error)}`);
    };
    nodes.options = { logger: { ...silentLogger, warn }, seeds: ['b:7700'] };
    await nodes.start('b');
  });
  afterEach(() => nodes.killAll());

  it('do not warn of nodes that start a few seconds later', async () => {
    await nodes.cluster.pass(12_000);
    await nodes.start('a', 'c');
    await nodes.cluster.pass(20_000);
    assert.deepEqual(await nodes.read('b'), ['one']);
    assert.deepEqual(lines, []);
  });

  it('warn once about nodes that stay down, and suggest a remedy', async () => {
    await nodes.cluster.pass(20_000);
    assert.equal(lines.length, 1, lines.join('\n'));
    assert.match(lines.join(), /not agreed on its leader.*scalebus lose a/);
  });
});

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { LogStateStore } from '../../../src/io/storage/state/log-state-store.ts';
import { heldTable } from '../../../src/state/streams/opening/stream-rows.ts';
import { fillStore } from '../../fill-store.ts';
import { ReplicaCluster } from './replica-cluster.ts';

/** Fills the store so far that the rows of its streams are no small table, as with some thousand streams. */
function fill(nodes: ReplicaCluster, name: string): void {
  const state = nodes.cluster.node(name).parts.storage?.state;
  assert.ok(state instanceof LogStateStore);
  state.table(heldTable).put('padding', new Uint8Array(500_000));
  state.bytesMax = 400_000;
}

describe('a strict stream with a full state store', () => {
  it('gets a new leader and a new follower when its leader dies', async () => {
    const nodes = new ReplicaCluster(['a', 'b', 'c']);
    await nodes.start('a', 'b');
    await nodes.define('a', { copies: 2, strict: true });
    await nodes.append('a', 'before');
    await nodes.start('c');
    for (const name of ['b', 'c']) fill(nodes, name);
    nodes.cluster.kill('a', 'reset');
    assert.equal((await nodes.append('b', 'after')).copies, 2);
    assert.deepEqual(await nodes.read('c'), ['before', 'after']);
    nodes.killAll();
  });

  it('replicates a consumer that the store of its leader has accepted', async () => {
    const nodes = new ReplicaCluster(['a', 'b']);
    await nodes.start('a', 'b');
    await nodes.define('a', { copies: 2, strict: true });
    await nodes.append('a', 'before');
    fillStore(nodes.cluster.node('b'));
    const warnings = mock.method(nodes.cluster.node('a').parts.logger, 'warn');
    await nodes.use('a', async (stream) => stream.consumer('new', { from: 'start' }).handle(() => undefined));
    await nodes.cluster.pass(3000);
    assert.equal((await nodes.append('a', 'after')).copies, 2);
    assert.deepEqual(
      warnings.mock.calls.map((call) => call.arguments[0]),
      [],
    );
    nodes.killAll();
  });
});

describe('a full state store', () => {
  it('records the removal of a stream for a replica that is down', async () => {
    const nodes = new ReplicaCluster(['a', 'b']);
    await nodes.start('a', 'b');
    await nodes.define('a', { copies: 2, strict: false });
    nodes.cluster.kill('b', 'reset');
    fillStore(nodes.cluster.node('a'));
    await nodes.cluster.settle(nodes.cluster.node('a').streams.remove('jobs'));
    nodes.killAll();
    await nodes.start('a', 'b');
    assert.deepEqual(nodes.holders(), []);
    nodes.killAll();
  });

  it('remembers the leader of a stream and the sinks', async () => {
    const nodes = new ReplicaCluster(['a', 'b'], { copies: 2 });
    await nodes.start('a', 'b');
    fillStore(nodes.cluster.node('b'));
    await nodes.define('a', { copies: 1, topics: ['/in'] });
    await nodes.cluster.pass(1000);
    const state = nodes.cluster.node('b').parts.storage?.state;
    assert.deepEqual(
      [state?.table('stream homes').has('jobs'), state?.table('takers').has('stream jobs')],
      [true, true],
    );
    nodes.killAll();
  });
});

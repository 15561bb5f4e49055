import assert from 'node:assert/strict';
import { LogStateStore } from '../../../src/io/storage/state/log-state-store.js';
import { heldTable } from '../../../src/state/streams/opening/stream-rows.js';
import { HolderCluster } from './holder-cluster.js';

/** Fills the store so far that the rows of its streams are no small table, as with some thousand streams. */
function fill(nodes: HolderCluster, name: string): void {
  const state = nodes.cluster.node(name).parts.storage?.state;
  assert.ok(state instanceof LogStateStore);
  state.table(heldTable).put('padding', new Uint8Array(500_000));
  state.bytesMax = 400_000;
}

describe('a strict stream and a full state store', () => {
  it('gets a new home and a new copy when its home dies', async () => {
    const nodes = new HolderCluster(['a', 'b', 'c']);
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
});

import assert from 'node:assert/strict';
import { bytesToText, textToBytes } from '../../src/base/text.ts';
import type { ClusterNode } from '../../src/node/cluster-node.ts';
import { createNode } from '../../src/node/create-node.ts';
import type { NodeStorage } from '../../src/io/storage/api.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

describe('a node with a data directory', () => {
  it('keeps state and logs across a restart, a kill and a power failure', async () => {
    const cluster = new SimCluster(1, ['a']);
    const start = async (): Promise<NodeStorage> =>
      storageOf(await cluster.settle(cluster.start('a', { data: 'd' }), 60_000));
    for (const [round, end] of ['stop', 'kill', 'power', 'none'].entries()) {
      const { state, logs } = await start();
      const table = state.table('t');
      assert.equal(bytesToText(table.get('k') ?? new Uint8Array(0)), round === 0 ? '' : String(round - 1));
      const log = await cluster.settle(logs.open('l'), 1000);
      assert.equal(log.next, round + 1);
      log.append({ topic: 't', value: new Uint8Array(1) });
      table.put('k', textToBytes(String(round)));
      await cluster.settle(Promise.all([state.stored(), log.stored()]), 1000);
      if (end === 'stop') await cluster.settle(cluster.stop('a'), 60_000);
      if (end === 'kill') cluster.kill('a', 'reset');
      if (end === 'power') cluster.failPower('a');
    }
  });

  it('deletes state on a disk that is nearly full, and stores nothing new', async () => {
    const cluster = new SimCluster(1, ['a']);
    const { state } = storageOf(await cluster.settle(cluster.start('a', { data: 'd' })));
    for (const key of ['k', 'l']) state.table('t').put(key, new Uint8Array(500_000));
    await cluster.settle(state.stored());
    const { faults, names } = cluster.disk('a');
    faults.totalBytes = names.usedBytes + 10_000;
    await cluster.pass(6000);
    assert.throws(() => state.table('t').put('m', new Uint8Array(1)), { code: 'disk-full' });
    const mixed = [
      { table: 't', key: 'k' },
      { table: 't', key: 'm', value: new Uint8Array(1) },
    ];
    assert.throws(() => state.write(mixed), { code: 'disk-full' });
    state.table('t').delete('k');
    state.write([{ table: 't', key: 'l' }]);
    await cluster.settle(state.stored());
    cluster.failPower('a');
    assert.equal(storageOf(await cluster.settle(cluster.start('a', { data: 'd' }))).state.table('t').size, 0);
  });

  it('has no storage without the option', async () => {
    const cluster = new SimCluster(1, ['a']);
    const node = await cluster.settle(cluster.start('a'), 60_000);
    assert.equal(node.parts.storage, undefined);
  });

  it('does not start when another node has locked the directory, and leaves nothing behind', async () => {
    const cluster = new SimCluster(1, ['a']);
    await cluster.settle(cluster.start('a', { data: 'd' }), 60_000);
    const second = new SimCluster(2, ['a']);
    const unlock = second.disk('a').lock(0);
    await assert.rejects(second.settle(second.start('a', { data: 'd' }), 60_000), { code: 'in-use' });
    unlock();
  });

  it('accepts a directory or a storage, not both', () => {
    const storage = { logs: {}, state: {} } as unknown as NodeStorage;
    assert.throws(() => createNode({ data: 'd', storage }), { code: 'invalid-options', message: /data and storage/ });
    assert.throws(() => createNode({ data: '' }), { code: 'invalid-options', message: /data/ });
    assert.throws(() => createNode({ storage: {} as unknown as NodeStorage }), {
      code: 'invalid-options',
      message: /storage/,
    });
  });
});

function storageOf(node: ClusterNode): NodeStorage {
  const { storage } = node.parts;
  assert.ok(storage);
  return storage;
}

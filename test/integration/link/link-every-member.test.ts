import assert from 'node:assert/strict';
import { call, defineService } from '../../../src/index.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const names = ['n0', 'n1', 'n2', 'n3', 'n4', 'n5'];

describe('more members than linksMax', () => {
  it('all receive each event, and can call each other', async () => {
    const cluster = new SimCluster(1, names);
    const reached: string[] = [];
    const where = defineService('where', { version: '1.0.0', methods: { name: call<string, string>() } });
    for (const name of names) {
      const node = await cluster.settle(cluster.start(name, { linksMax: 1 }), 30_000);
      node.bus.subscribe('/t', () => void reached.push(name));
      node.rpc.register(where, { name: () => name }, { id: name });
    }
    await cluster.pass(5000);
    for (const name of names) {
      const { bus, rpc } = cluster.node(name);
      reached.length = 0;
      assert.equal(bus.publish('/t', 1).dropped, 0);
      await cluster.pass(500);
      assert.deepEqual(reached.toSorted(), names, `from ${name}`);
      const asked = names.filter((node) => node !== name).map((node) => rpc.client(where).name('', { node }));
      assert.equal(new Set(await cluster.settle(Promise.all(asked), 5000)).size, names.length - 1);
    }
    for (const name of names) await cluster.settle(cluster.stop(name), 30_000);
  });
});

import assert from 'node:assert/strict';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

describe('explain', () => {
  it('returns one name for each strategy on every node, however the program has spelled it', async () => {
    const cluster = new SimCluster(1, ['a', 'b']);
    const nodes = await cluster.startAll();
    const words = ['by-key', 'hashed', 'least-in-flight', 'least-pending', 'oldest'] as const;
    for (const strategy of words) {
      cluster.node('a').bus.subscribe('/t', () => undefined, { group: { name: strategy, strategy } });
    }
    await cluster.pass(100);
    for (const { bus } of nodes) {
      const explained = bus.explain('/t').groups.map(({ name, strategy }) => `${name} ${strategy}`);
      assert.deepEqual(explained.toSorted(), [
        'by-key by-key',
        'hashed by-key',
        'least-in-flight least-pending',
        'least-pending least-pending',
        'oldest oldest',
      ]);
    }
  });
});

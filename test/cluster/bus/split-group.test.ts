import assert from 'node:assert/strict';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

describe('a group in a partitioned network', () => {
  it('has a member for the same key on each side', async () => {
    const cluster = new SimCluster(1, ['a', 'b', 'c', 'd']);
    await cluster.startAll();
    const got: string[] = [];
    for (const name of ['a', 'c']) {
      const group = { name: 'g', strategy: 'by-key' } as const;
      const member = cluster.node(name).bus.subscribe('/job', () => void got.push(name), { group });
      await cluster.settle(member.ready({ scope: 'cluster' }));
    }
    const findMembers = async (): Promise<string[]> => {
      for (const name of ['b', 'd']) cluster.node(name).bus.publish('/job', 1, { key: 'k' });
      await cluster.pass(100);
      return [...new Set(got.splice(0))].toSorted();
    };
    assert.equal((await findMembers()).length, 1);
    cluster.network.faults.partition(['a', 'b'], ['c', 'd']);
    await cluster.until(() => cluster.running.every((name) => cluster.node(name).members().length === 2));
    assert.deepEqual(await findMembers(), ['a', 'c']);
  });
});

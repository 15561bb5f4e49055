import assert from 'node:assert/strict';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

describe('isolated nodes without a listener', () => {
  it('serve their stored devices @slow', async () => {
    const names = ['a', 'b', 'c'];
    const cluster = new SimCluster(1, names);
    const onAll = (run: (name: string) => Promise<unknown>): Promise<unknown> =>
      cluster.settle(Promise.all(names.map((name) => run(name))));
    await onAll((name) => cluster.start(name, withReplication(names)));
    await cluster.pass(5000);
    await onAll((name) => cluster.node(name).devices.put(`meter/${name}`, {}));
    cluster.failPower(...names);
    await onAll((name) => cluster.start(name, { ...withReplication(names), isolated: true }));
    await cluster.pass(20_000);
    for (const name of names) assert.ok(await cluster.settle(cluster.node('a').devices.get(`meter/${name}`)));
  }).timeout(60_000);
});

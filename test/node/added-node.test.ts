import assert from 'node:assert/strict';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

describe('a node that is added', () => {
  it('gets the events of running nodes whose seeds do not name it', async () => {
    const old = ['a', 'b', 'c'];
    const options = { seeds: ['a:7700', 'b:7700'] };
    const cluster = new SimCluster(1, [...old, 'd']);
    for (const name of old) await cluster.settle(cluster.start(name, options));
    await cluster.pass(10_000);
    await cluster.startAll(options);
    const sources: string[] = [];
    const subscription = cluster.node('d').bus.subscribe('/hello', ({ source }) => void sources.push(source));
    await cluster.settle(subscription.ready({ scope: 'cluster' }));
    for (const name of old) cluster.node(name).bus.publish('/hello', 1);
    await cluster.until(() => sources.length === old.length);
    assert.deepEqual(sources.toSorted(), old);
  });
});

import assert from 'node:assert/strict';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];

describe('a stream that is unknown to a node, with replication', () => {
  it('is unavailable while the registry is unreachable, and not found only when the registry confirms it', async () => {
    const cluster = new SimCluster(1, names);
    await cluster.startAll(withReplication(names));
    const stream = await cluster.settle(cluster.node('b').streams.define('orders'));
    await cluster.settle(stream.append(1));
    cluster.failPower();
    cluster.disk('a').erase();
    const { streams } = await cluster.settle(cluster.start('a', withReplication(names)));
    const unknown = { code: 'unavailable', message: /cannot tell whether there is a stream orders/ };
    await assert.rejects(cluster.settle(streams.open('orders')), unknown);
    await assert.rejects(cluster.settle(streams.remove('orders')), unknown);

    await cluster.startAll(withReplication(names));
    await cluster.pass(5000);
    assert.equal((await cluster.settle(streams.open('orders'))).name, 'orders');
    await assert.rejects(cluster.settle(streams.open('invoices')), { code: 'not-found' });
    await assert.rejects(cluster.settle(streams.remove('invoices')), { code: 'not-found' });
  });
});

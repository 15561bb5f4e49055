import assert from 'node:assert/strict';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];
const options = withReplication(names);

describe('streams.define while the voters start', () => {
  let cluster: SimCluster;

  beforeEach(async () => {
    cluster = new SimCluster(1, names);
    await cluster.settle(cluster.start('a', options));
  });

  for (const settings of [{}, { partitions: 2 }]) {
    it(`waits for them, and makes one stream of ${JSON.stringify(settings)} on all nodes`, async () => {
      const define = (name: string) => cluster.node(name).streams.define('orders', settings);
      const first = Promise.allSettled([define('a')]);
      await cluster.pass(40_000);
      const others = ['b', 'c'].map((name) => cluster.start(name, options).then(() => define(name)));
      const [[result], ...streams] = await cluster.settle(Promise.all([first, ...others] as const));
      assert.equal(result.status === 'rejected' ? result.reason : undefined, undefined);
      for (const stream of streams) await cluster.settle(stream.append(1, { topic: '/order/1' }));
      const orders = await cluster.settle(cluster.node('a').streams.open('orders'));
      assert.equal((await cluster.settle(Array.fromAsync(orders.read({ untilNow: true })))).length, 2);
    });
  }

  it('names the stream and the voters if they never come @slow', async () => {
    const defining = cluster.settle(cluster.node('a').streams.define('orders'), 360_000);
    await assert.rejects(defining, { code: 'unavailable', message: /stream orders .* 5 minutes.* voters/ });
  });

  it('refuses a wrong definition immediately', async () => {
    const defining = cluster.settle(cluster.node('a').streams.define('orders', { partitions: 1000 }), 100);
    await assert.rejects(defining, { code: 'invalid-options' });
  });

  it('ends the wait when its node stops', async () => {
    const failure = assert.rejects(cluster.node('a').streams.define('orders'));
    await cluster.pass(20_000);
    await cluster.settle(Promise.all([cluster.stop('a'), failure]), 30_000);
  });
});

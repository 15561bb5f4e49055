import assert from 'node:assert/strict';
import { nodeSinksOf } from '../../../src/state/sinks/api/node-sinks-of.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];
const options = withReplication(names);

describe('streams.define with one replica', () => {
  it('waits for the voter, so that the first report waits for the stream', async () => {
    const cluster = new SimCluster(1, ['a', 'b']);
    const single = withReplication(['a']);
    const b = await cluster.settle(cluster.start('b', single));
    let isDefined = false;
    const defining = b.streams.define('orders', { topics: ['/order'] }).then(() => (isDefined = true));
    await cluster.pass(40_000);
    assert.equal(isDefined, false);
    const [a] = await cluster.settle(Promise.all([cluster.start('a', single), defining]));
    cluster.kill('b', 'reset');
    const outcome = await cluster.settle(nodeSinksOf(a).keep('/order', 1));
    assert.equal(outcome.kind, 'retry');
  });
});

describe('streams.define on a node without a data directory', () => {
  for (const [replicas, voters] of [
    [1, ['a']],
    [3, names],
  ] as const) {
    it(`waits for the first nodes that have one, and gets their ${replicas} replicas`, async () => {
      const cluster = new SimCluster(1, names);
      const { streams } = await cluster.settle(cluster.start('program'));
      const defining = streams.define('orders');
      await cluster.pass(40_000);
      const starts = voters.map((name) => cluster.start(name, withReplication(voters)));
      const [orders] = await cluster.settle(Promise.all([defining, ...starts] as const));
      await cluster.pass(2000);
      assert.equal((await cluster.settle(orders.append(1))).copies ?? 1, replicas);
    });
  }

  it('says immediately what to add if no other node is expected', async () => {
    const cluster = new SimCluster(1, ['a']);
    const { streams } = await cluster.settle(cluster.start('a'));
    await assert.rejects(cluster.settle(streams.define('orders'), 1000), { message: /give the option data/ });
  });
});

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

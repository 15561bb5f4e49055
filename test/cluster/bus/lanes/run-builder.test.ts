import assert from 'node:assert/strict';
import type { BusSubscription } from '../../../../src/cluster/bus/api.ts';
import { TestCluster, type TestClusterOptions } from '../three-nodes.ts';

/** An `allow` hook sends every event on the general path, which forms no runs. */
const withoutRuns: TestClusterOptions = { hooks: { allow: () => true } };

describe('bus/runs of events', () => {
  for (const seed of [1, 2, 3, 4]) {
    it(`give the same receipts, events and losses as single events (seed ${seed}) @slow`, async () => {
      const limits = { windowEventsMax: seed % 2 === 0 ? 256 : 16_384 };
      const [actual, expected] = [await play(seed, limits), await play(seed, { ...limits, ...withoutRuns })];
      const differsAt = expected.findIndex((line, index) => line !== actual[index]);
      assert.equal(actual[differsAt], expected[differsAt]);
      assert.equal(actual.length, expected.length);
      assert.ok(actual.filter((line) => line.startsWith('b got')).length > 500);
    });
  }

  it('are resent after a lost link, without a duplicate or a gap', async () => {
    const cluster = new TestCluster();
    await cluster.add('a', 'b');
    const got: unknown[] = [];
    const onGap = (): void => void got.push('gap');
    const subscription = cluster.bus('b').subscribe('/t', ({ value }) => void got.push(value), { onGap });
    await cluster.sim.settle(subscription.ready({ scope: 'cluster' }), 1000);
    cluster.hub.delay('a', 'b', 50);
    const values = Array.from({ length: 300 }, (_, index) => index);
    cluster.bus('a').publishMany('/t', values);
    await cluster.sim.runAsync(10);
    cluster.hub.drop('a', 'b');
    await cluster.sim.runAsync(2000);
    assert.deepEqual(got, values);
    assert.equal(cluster.bus('a').links()[0]?.resent, 300);
    await cluster.stop();
  });
});

/** Publishes random bursts while subscriptions and links come and go. Returns all that the three nodes have seen. */
async function play(seed: number, options: TestClusterOptions): Promise<readonly string[]> {
  const cluster = new TestCluster(seed, options);
  const random = cluster.sim.random.fork('bursts');
  await cluster.add('a', 'b', 'c');
  const logs = { a: [] as string[], b: [] as string[], c: [] as string[] };
  const subscribe = (node: 'b' | 'c', pattern: string): BusSubscription =>
    cluster.bus(node).subscribe(pattern, (event) => void logs[node].push(`${node} got ${JSON.stringify(event)}`), {
      onGap: ({ from, to }) => void logs[node].push(`${node} missed ${from} to ${to}`),
    });
  const bus = cluster.bus('a');
  bus.onUndelivered((undelivered) => void logs.a.push(JSON.stringify(undelivered)));
  subscribe('b', '/t/*');
  let optional: BusSubscription | undefined = subscribe('c', '/t/0');
  let id = 0;
  const publishBurst = (topic: string): void => {
    const field = `field${random.below(8)}`;
    for (let left = random.below(150); left > 0; left -= 1, id += 1) {
      const value = left % 20 < 10 ? id : { [field]: id };
      const receipt = random.below(40) === 0 ? bus.publish(topic, value, { key: 'k' }) : bus.publish(topic, value);
      logs.a.push(`${id}: ${receipt.nodes} nodes, ${receipt.dropped} dropped`);
    }
  };
  for (let round = 0; round < 12; round += 1) {
    await cluster.sim.runAsync(1000);
    const step = random.below(4);
    if (step === 0) {
      optional?.stop();
      optional = optional === undefined ? subscribe('c', '/t/0') : undefined;
      await cluster.sim.runAsync(100);
    }
    if (step === 1) cluster.hub.cut('a', 'b');
    for (let burst = 0; burst < 3; burst += 1) publishBurst(`/t/${random.below(2)}`);
    if (step === 2) {
      logs.a.push(JSON.stringify(bus.links().map(({ sent, dropped, inFlight }) => [sent, dropped, inFlight])));
    }
    await cluster.sim.runAsync(300);
    if (step === 1) cluster.hub.heal('a', 'b');
  }
  await cluster.sim.runAsync(1000);
  // The events for a node that is gone are reported as unsent.
  cluster.hub.cut('a', 'b');
  await cluster.sim.runAsync(100);
  publishBurst('/t/1');
  await cluster.kill('b');
  await cluster.sim.runAsync(1000);
  await cluster.stop();
  return [...logs.a, ...logs.b, ...logs.c];
}

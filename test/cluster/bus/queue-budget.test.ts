import assert from 'node:assert/strict';
import { BusCore } from '../../../src/cluster/bus/bus-core.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('the memory of subscription queues', () => {
  const budgetBytes = 4_000_000;
  const large = new Uint8Array(10_000);
  let [sim, bus] = createBus();

  beforeEach(() => void ([sim, bus] = createBus()));
  afterEach(() => bus.end());

  function createBus(): [Simulator, BusCore] {
    const clock = new Simulator({ seed: 1 });
    const deps = { clock, random: clock.random, self: { name: 'a', epoch: 1 }, heapLimitBytes: 4 * budgetBytes };
    return [clock, new BusCore(deps, {})];
  }

  function fill(count: number): number {
    const subscriptions = Array.from({ length: count }, () =>
      bus.subscribe('/stuck', () => new Promise(() => undefined), { concurrency: 1 }),
    );
    for (let sent = 0; sent < 1000; sent += 1) bus.publish('/stuck', large);
    return subscriptions.reduce((sum, { stats }) => sum + stats.queued * large.length, 0);
  }

  it('lets one stuck subscription take half of the budget, and frees that when it stops', () => {
    const bytes = fill(1);
    assert.ok(bytes > 0.45 * budgetBytes && bytes <= 0.5 * budgetBytes, String(bytes));
    for (const subscriber of bus.subscribers()) subscriber.stop();
    assert.equal(fill(1), bytes);
  });

  it('bounds many stuck subscriptions together, and leaves room for a healthy one', async () => {
    assert.ok(fill(20) <= budgetBytes);
    const healthy = bus.subscribe('/small', () => Promise.resolve(), { concurrency: 1 });
    for (let sent = 0; sent < 200; sent += 1) bus.publish('/small', sent);
    await sim.runAsync(10);
    assert.equal(healthy.stats.handled, 200);
  });
});

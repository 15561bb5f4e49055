import assert from 'node:assert/strict';
import {
  remoteDeliveriesMax,
  tenantSliceMs,
  TenantTurns,
  turnDeliveriesMax,
} from '../../../src/cluster/bus/tenant-turns.ts';
import { after, type Clock } from '../../../src/base/clock.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('the time slices of tenants', () => {
  it('resume waiting senders in order while there is capacity, and block no other tenant', async () => {
    const clock = new Simulator({ seed: 1 });
    const turns = new TenantTurns(clock);
    const order: string[] = [];
    const wait = (name: string): (() => void) =>
      turns.wait('acme', () => {
        order.push(turns.mustWait('acme') ? `${name} without room` : name);
        turns.count('acme', turnDeliveriesMax);
      });
    turns.count('acme', turnDeliveriesMax);
    assert.deepEqual([turns.mustWait('acme'), turns.mustWait('zeta')], [true, false]);
    const [, cancel] = ['a', 'b', 'c'].map(wait);
    cancel?.();
    await clock.runAsync(100);
    assert.deepEqual([order, turns.mustWait('acme')], [['a', 'c'], false]);
  });

  it('alternate between accepted work and senders, and work does not wait for other nodes', async () => {
    const clock = new Simulator({ seed: 1 });
    const turns = new TenantTurns(clock);
    const order: string[] = [];
    const fill = (name: string) => (): void => {
      order.push(name);
      turns.count('acme', turnDeliveriesMax);
    };
    for (const name of ['w1', 'w2', 'w3']) turns.run('acme', fill(name));
    for (const name of ['s1', 's2']) turns.wait('acme', fill(name));
    await clock.runAsync(100);
    turns.countUnacknowledged('acme', remoteDeliveriesMax);
    turns.wait('acme', fill('s3'));
    for (const name of ['w4', 'w5']) turns.run('acme', fill(name));
    await clock.runAsync(100);
    assert.deepEqual(order, ['w1', 'w2', 's1', 'w3', 's2', 'w4', 'w5']);
  });

  it('spread out timer callbacks, which neither displace other work nor wait for it', async () => {
    const clock = new Simulator({ seed: 1 });
    const turns = new TenantTurns(clock);
    const order: string[] = [];
    const timers = Array.from({ length: 60 }, () => turns.toTimedWork('acme', () => void order.push('timer')));
    const work = (): void => {
      order.push('work');
      turns.count('acme', turnDeliveriesMax);
    };
    for (let left = 3; left > 0; left -= 1) turns.run('acme', work);
    for (const onTimer of [...timers, ...timers.slice(50)]) onTimer();
    await clock.runAsync(100);
    const times = (count: number): string[] => Array.from({ length: count }, () => 'timer');
    assert.deepEqual(order, ['work', ...times(50), 'work', ...times(10), 'work']);
  });

  it('also end when their time is up, and a long one is the last in its event loop turn', () => {
    const simulator = new Simulator({ seed: 1 });
    const runs: (() => void)[] = [];
    let spentMs = 0;
    const clock: Clock = {
      now: () => after(simulator.now(), spentMs),
      wallMs: () => simulator.wallMs(),
      setTimer: (at, fire) => simulator.setTimer(at, fire),
      afterTurn: (run) => void runs.push(run),
    };
    const turns = new TenantTurns(clock);
    let doneCount = 0;
    const slowWork = (): void => {
      turns.count('acme', 1);
      spentMs += 2 * tenantSliceMs;
      doneCount += 1;
    };
    for (let left = 3; left > 0; left -= 1) turns.run('acme', () => slowWork());
    assert.deepEqual([doneCount, turns.mustWait('zeta')], [1, false]);
    const doneByTurn = Array.from({ length: 4 }, () => {
      // The clock of Node.js has two rounds in each turn.
      for (let round = 0; round < 2; round += 1) for (const run of runs.splice(0)) run();
      return doneCount;
    });
    assert.deepEqual(doneByTurn, [1, 2, 2, 3]);
  });

  it('are granted after the wait for a silent node, even if non-waiting senders add deliveries just then', async () => {
    const clock = new Simulator({ seed: 1 });
    const turns = new TenantTurns(clock);
    let hasPassed = false;
    turns.countUnacknowledged('acme', remoteDeliveriesMax);
    turns.wait('acme', () => void (hasPassed = true));
    clock.setTimer(after(clock.now(), 1000), () => void turns.countUnacknowledged('acme', remoteDeliveriesMax));
    await clock.runAsync(900);
    assert.equal(hasPassed, false);
    await clock.runAsync(5000);
    assert.deepEqual([hasPassed, turns.mustWait('acme')], [true, false]);
  });

  it('are limited to one per second while senders are paused, and unlimited again afterwards', async () => {
    const clock = new Simulator({ seed: 1 });
    const turns = new TenantTurns(clock);
    let passedCount = 0;
    const end = turns.holdSenders('acme');
    for (let left = 7; left > 0; left -= 1) {
      turns.wait('acme', () => {
        passedCount += 1;
        turns.holdSenders('acme')();
        turns.count('acme', turnDeliveriesMax / 2);
      });
    }
    await clock.runAsync(2500);
    assert.deepEqual([passedCount, turns.mustWait('acme'), turns.mustWait('zeta')], [4, true, false]);
    end();
    await clock.runAsync(100);
    assert.deepEqual([passedCount, turns.mustWait('acme')], [7, false]);
  });
});

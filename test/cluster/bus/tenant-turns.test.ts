import assert from 'node:assert/strict';
import { remoteDeliveriesMax, TenantTurns, turnDeliveriesMax } from '../../../src/cluster/bus/tenant-turns.js';
import { after } from '../../../src/core/clock.js';
import { Simulator } from '../../../src/testing/simulator.js';

describe('the turns of tenants', () => {
  it('let waiting senders go on in their order while there is capacity, and hold no other tenant', async () => {
    const clock = new Simulator({ seed: 1 });
    const turns = new TenantTurns(clock);
    const order: string[] = [];
    const wait = (name: string): (() => void) =>
      turns.wait('acme', () => {
        order.push(turns.isUsedUp('acme') ? `${name} without room` : name);
        turns.count('acme', turnDeliveriesMax);
      });
    turns.count('acme', turnDeliveriesMax);
    assert.deepEqual([turns.isUsedUp('acme'), turns.isUsedUp('zeta')], [true, false]);
    const [, cancel] = ['a', 'b', 'c'].map(wait);
    cancel?.();
    await clock.runAsync(100);
    assert.deepEqual([order, turns.isUsedUp('acme')], [['a', 'c'], false]);
  });

  it('go to accepted work and to senders in turns, and work does not wait for other nodes', async () => {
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
    turns.countRemote('acme', remoteDeliveriesMax);
    turns.wait('acme', fill('s3'));
    for (const name of ['w4', 'w5']) turns.run('acme', fill(name));
    await clock.runAsync(100);
    assert.deepEqual(order, ['w1', 'w2', 's1', 'w3', 's2', 'w4', 'w5']);
  });

  it('give a turn after the wait for a silent node, also if senders that never wait add deliveries just then', async () => {
    const clock = new Simulator({ seed: 1 });
    const turns = new TenantTurns(clock);
    let hasPassed = false;
    turns.countRemote('acme', remoteDeliveriesMax);
    turns.wait('acme', () => void (hasPassed = true));
    clock.setTimer(after(clock.now(), 1000), () => void turns.countRemote('acme', remoteDeliveriesMax));
    await clock.runAsync(900);
    assert.equal(hasPassed, false);
    await clock.runAsync(5000);
    assert.deepEqual([hasPassed, turns.isUsedUp('acme')], [true, false]);
  });
});

import assert from 'node:assert/strict';
import { type Dialer, DialQueue } from '../../../../src/features/devices/simulated/dial-queue.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

describe('the dial queue of simulated devices', () => {
  it('respects its rate limit, and waits while 256 are connecting', () => {
    const clock = new Simulator({ seed: 1 });
    const queue = new DialQueue(clock, 100);
    const dialed: Dialer[] = [];
    for (let count = 0; count < 1000; count += 1) {
      const dialer: Dialer = { dial: () => void dialed.push(dialer) };
      queue.add(dialer);
    }
    clock.run(1000);
    assert.ok(dialed.length >= 100 && dialed.length <= 105, `${dialed.length}`);
    clock.run(60_000);
    assert.deepEqual([dialed.length], [256]);
    for (const dialer of dialed.splice(0)) queue.release(dialer);
    clock.run(100);
    assert.ok(dialed.length > 0 && dialed.length <= 15, `${dialed.length}`);
  });
});

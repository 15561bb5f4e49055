import assert from 'node:assert/strict';
import { Alarm } from '../../../src/base/time/alarm.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('an alarm', () => {
  it('fires once at the earliest requested time, and can be set again until it is stopped', () => {
    const clock = new Simulator({ seed: 1 });
    const start = clock.now();
    const fired: number[] = [];
    const alarm = new Alarm(clock, () => fired.push(clock.now() - start));
    for (const delayMs of [Infinity, 50, 20, 30]) alarm.set(start + delayMs);
    clock.run(100);
    alarm.set(start);
    clock.run(100);
    alarm.set(start + 250);
    alarm.stop();
    alarm.set(start + 220);
    clock.run(100);
    assert.deepEqual([fired, clock.pendingCount], [[20, 100], 0]);
  });
});

import assert from 'node:assert/strict';
import { CancelSource } from '../../../src/base/cancel.ts';
import { type Clock, toMonotonicMs } from '../../../src/base/clock.ts';
import { CpuWatch } from '../../../src/state/placement/cpu-watch.ts';
import { SimHost } from '../../../src/testing/simulator-host.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

/** The resolution of timers and of CPU time on Windows. */
const tickMs = 15.625;

/** Starts a series of measurements by a pause, and returns the shares of those after the first. */
function measureAfterPause(changeClock: (clock: Clock) => Partial<Clock>): readonly number[] {
  const simulator = new Simulator({ seed: 1 });
  const host = new SimHost('a', simulator);
  const shares: number[] = [];
  const clock = { ...host.clock, ...changeClock(host.clock) };
  new CpuWatch(clock, new CancelSource(), ({ waitingShare }) => shares.push(waitingShare)).poll();
  host.pause(2000);
  simulator.run(5000);
  return shares.slice(1);
}

describe('the measurement of waiting for a processor', () => {
  it('does not count the lateness of coarse timers', () => {
    const shares = measureAfterPause((clock) => ({
      cpuMs: () => 0,
      setTimer: (at, fire) => clock.setTimer(toMonotonicMs(Math.ceil(at / tickMs) * tickMs), fire),
    }));
    assert.deepEqual(shares, [0]);
  });

  it('does not count the work of a busy process whose CPU time advances in steps', () => {
    const shares = measureAfterPause((clock) => {
      const busyMs = (): number => Math.max(0, clock.now() - 2000);
      return { busyMs, cpuMs: () => Math.floor(busyMs() / tickMs) * tickMs };
    });
    assert.deepEqual(shares, [0]);
  });
});

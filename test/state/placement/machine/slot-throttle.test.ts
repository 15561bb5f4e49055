import assert from 'node:assert/strict';
import { toMonotonicMs } from '../../../../src/base/clock.ts';
import { SlotThrottle } from '../../../../src/state/placement/machine/slot-throttle.ts';

/** Returns a function that ticks after a pause, with so many slots that wait, and returns how many of them begin. */
function createTick(throttle: SlotThrottle): (pauseMs: number, waiting?: number) => number {
  let nowMs = 0;
  return (pauseMs, waiting = Infinity) => {
    throttle.beginTick(toMonotonicMs((nowMs += pauseMs)));
    let count = 0;
    for (; count < waiting && throttle.mayStart(); count += 1) throttle.started();
    return count;
  };
}

describe('the slot throttle of a large strict role', () => {
  it('stays low for one lease period, grows while ticks are on time, and falls when they are late', () => {
    const tick = createTick(new SlotThrottle());
    for (let count = 0; count < 16; count += 1) assert.equal(tick(100), 32);
    assert.deepEqual([tick(100), tick(100), tick(100), tick(200), tick(200), tick(200)], [48, 72, 108, 54, 32, 32]);
  });

  it('resets after all slots have been processed', () => {
    const tick = createTick(new SlotThrottle());
    for (let count = 0; count < 20; count += 1) tick(100);
    assert.deepEqual([tick(100, 100), tick(100)], [100, 32]);
  });

  it('forgets after two ticks that a call has waited for a slot', () => {
    const throttle = new SlotThrottle();
    const tick = createTick(throttle);
    throttle.prioritize(7);
    tick(100);
    assert.deepEqual([throttle.isPrioritized(7), throttle.isPrioritized(8)], [true, false]);
    tick(100);
    assert.equal(throttle.isPrioritized(7), false);
  });
});

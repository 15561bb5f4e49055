import assert from 'node:assert/strict';
import { toMonotonicMs } from '../../../../src/core/clock.js';
import { SlotPace } from '../../../../src/state/placement/machine/slot-pace.js';

/** Returns a function that ticks after a pause, with so many slots that wait, and returns how many of them begin. */
function createTick(pace: SlotPace): (pauseMs: number, waiting?: number) => number {
  let nowMs = 0;
  return (pauseMs, waiting = Infinity) => {
    pace.beginTick(toMonotonicMs((nowMs += pauseMs)));
    let count = 0;
    for (; count < waiting && pace.mayStart(); count += 1) pace.started();
    return count;
  };
}

describe('the pace of the slots of a large strict role', () => {
  it('stays low for the time of a lease, grows while ticks come in time, and falls when they are late', () => {
    const tick = createTick(new SlotPace());
    for (let count = 0; count < 16; count += 1) assert.equal(tick(100), 32);
    assert.deepEqual([tick(100), tick(100), tick(100), tick(200), tick(200), tick(200)], [48, 72, 108, 54, 32, 32]);
  });

  it('begins low again after all slots have had their turn', () => {
    const tick = createTick(new SlotPace());
    for (let count = 0; count < 20; count += 1) tick(100);
    assert.deepEqual([tick(100, 100), tick(100)], [100, 32]);
  });

  it('forgets after two ticks that a call has waited for a slot', () => {
    const pace = new SlotPace();
    const tick = createTick(pace);
    pace.want(7);
    tick(100);
    assert.deepEqual([pace.isWanted(7), pace.isWanted(8)], [true, false]);
    tick(100);
    assert.equal(pace.isWanted(7), false);
  });
});

import assert from 'node:assert/strict';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { after } from '../../../../src/base/clock.ts';
import { createDirectoryBudget } from '../../../../src/features/devices/directory/directory-budget.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

describe('the throttle of the directory', () => {
  for (const [turnMs, expected] of [
    [1, 32],
    [25, 100],
    [1000, 256],
  ] as const) {
    it(`processes ${expected} devices after a turn of ${turnMs} ms`, async () => {
      const clock = new Simulator({ seed: 1 });
      const setTimer = clock.setTimer.bind(clock);
      clock.setTimer = (_, run) => setTimer(after(clock.now(), turnMs), run);
      const throttle = createDirectoryBudget(clock);
      throttle.spend(32);
      let count = 0;
      for (let device = 0; device < 1000; device += 1) void throttle.awaitTurn(1).then(() => (count += 1));
      clock.run(1.5 * turnMs);
      await nextTurn();
      assert.equal(count, expected);
    });
  }
});

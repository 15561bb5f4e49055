import assert from 'node:assert/strict';
import { RandomSchedule } from './random-schedule.ts';

describe('placement under faults', () => {
  it('loses no confirmed change and has one owner, whatever fails @slow', () => {
    for (let seed = 1; seed <= 50; seed += 1) {
      const schedule = new RandomSchedule(seed);
      assert.deepEqual(schedule.run(5), [], `seed ${seed}: ${schedule.log.join(', ')}`);
    }
  });
});

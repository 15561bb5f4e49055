import assert from 'node:assert/strict';
import { EdgeChecker } from '../../../src/features/edge/sim/edge-checker.js';
import type { StreamEvent } from '../../../src/state/streams/api.js';

/** Record 0 is in the backup, 1 is taken by the restore, and 2 comes after it. */
function judge(values: readonly number[]): readonly string[] {
  const checker = new EdgeChecker('e');
  checker.acknowledge(checker.next());
  const restore = checker.backUp();
  checker.acknowledge(checker.next());
  restore();
  checker.acknowledge(checker.next());
  return checker.judge(values.map((value) => ({ edge: 'e', value }) as StreamEvent));
}

describe('the checker of a restored edge', () => {
  it('excuses the records that the restore has taken', () => {
    assert.deepEqual([judge([0, 2]), judge([0, 1, 2]), judge([0, 2, 1])], [[], [], []]);
  });

  it('finds a missing record of the backup, a missing later one, and a repeated one', () => {
    assert.deepEqual(judge([1, 2]), ['e: 0 was acknowledged and is not at the hub']);
    assert.deepEqual(judge([0, 1]), ['e: 2 was acknowledged and is not at the hub']);
    assert.deepEqual(judge([0, 1, 1, 2]), ['e: the hub has 1 twice']);
  });
});

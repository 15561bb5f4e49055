import { deepEqual, ok } from 'node:assert/strict';
import { sortInSlices } from '../../../src/base/collections/sort-in-slices.ts';
import { countSteps, finishNow } from '../../../src/base/time/slices.ts';

describe('sorting in slices', () => {
  const itemsOf = (length: number) => Array.from({ length }, (_, at) => ({ at, rank: (at * 7919) % 101 }));
  const compare = (left: { rank: number }, right: { rank: number }): number => left.rank - right.rank;

  it('returns the same order as toSorted, including for equal items', () => {
    for (const length of [0, 1, 512, 513, 2049]) {
      deepEqual(finishNow(sortInSlices(itemsOf(length), compare, countSteps(10))), itemsOf(length).toSorted(compare));
    }
  });

  it('limits the number of comparisons per slice', () => {
    let count = 0;
    const counted: typeof compare = (left, right) => {
      count += 1;
      return compare(left, right);
    };
    for (const work = sortInSlices(itemsOf(20_000), counted, countSteps(1000)); work.next().done !== true; count = 0) {
      ok(count < 12_000, `${count} comparisons`);
    }
    ok(count < 12_000);
  });
});

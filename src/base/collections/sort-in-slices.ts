import type { IsFull, Sliced } from '../time/slices.ts';

/** Number of items that are sorted without yielding. */
const directSortLengthMax = 512;

/**
 * A stable merge sort like `toSorted`, written as a generator so that sorting a long list does not block the event
 * loop. `isSliceFull(steps)` charges that much work to the current time slice and returns true when the slice is used
 * up, on which the sort yields. One comparison counts as a quarter of a step.
 */
export function* sortInSlices<Item extends object>(
  items: readonly Item[],
  compare: (left: Item, right: Item) => number,
  isSliceFull: IsFull,
): Sliced<Item[]> {
  if (items.length <= directSortLengthMax) return items.toSorted(compare);
  const middle = items.length >>> 1;
  const left = yield* sortInSlices(items.slice(0, middle), compare, isSliceFull);
  const right = yield* sortInSlices(items.slice(middle), compare, isSliceFull);
  // At this length the halves were sorted by `toSorted`, so charge that work now, estimated at two steps per item.
  if (items.length <= 2 * directSortLengthMax && isSliceFull(2 * items.length)) yield;
  const merged: Item[] = [];
  let rightIndex = 0;
  for (const item of left) {
    for (
      let rightItem = right[rightIndex];
      rightItem !== undefined && compare(item, rightItem) > 0;
      rightItem = right[rightIndex]
    ) {
      merged.push(rightItem);
      rightIndex += 1;
      if (isSliceFull(0.25)) yield;
    }
    merged.push(item);
    if (isSliceFull(0.25)) yield;
  }
  return merged.concat(right.slice(rightIndex));
}

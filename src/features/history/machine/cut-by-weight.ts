/** Splits a list into parts. A part ends with the item that brings its weight to `weightMax` or above. */
export function* cutByWeight<Item>(
  items: readonly Item[],
  weigh: (item: Item) => number,
  weightMax: number,
): Generator<readonly Item[], void> {
  let [start, weight] = [0, 0];
  for (const [at, item] of items.entries()) {
    weight += weigh(item);
    if (weight < weightMax && at < items.length - 1) continue;
    yield items.slice(start, at + 1);
    [start, weight] = [at + 1, 0];
  }
}

/** Maximum size of an output batch, which is merged without yielding. */
const batchItemsMax = 4096;

interface Reader<Item> {
  readonly batches: AsyncIterator<readonly Item[]>;
  /** The rest of the current batch, reversed, so that the next item is last. */
  remaining: Item[];
}

/**
 * Merges sorted lists, with one batch of each in memory. The items of one list keep their order. Nothing is yielded
 * until every list has started, and if one list fails, the merge fails.
 */
export async function* mergeBatches<Item>(
  lists: readonly AsyncIterable<readonly Item[]>[],
  isBefore: (one: Item, other: Item) => boolean,
): AsyncGenerator<readonly Item[], void> {
  const all = lists.map((list): Reader<Item> => ({ batches: list[Symbol.asyncIterator](), remaining: [] }));
  try {
    for (let active = await refill(all); active.length > 0; active = await refill(active)) {
      yield takeFirst(active, isBefore);
    }
  } finally {
    await Promise.all(all.map(async ({ batches }) => batches.return?.()));
  }
}

/** Fetches the next batch of each empty reader. Resolves with the readers that have not ended. */
async function refill<Item>(readers: readonly Reader<Item>[]): Promise<readonly Reader<Item>[]> {
  const fill = async (reader: Reader<Item>): Promise<void> => {
    while (reader.remaining.length === 0) {
      const next = await reader.batches.next();
      if (next.done === true) return;
      reader.remaining = next.value.toReversed();
    }
  };
  await Promise.all(readers.filter(({ remaining }) => remaining.length === 0).map(fill));
  return readers.filter(({ remaining }) => remaining.length > 0);
}

/** Merges one output batch. Stops as soon as any reader is empty, because its next batch may have the next item. */
function takeFirst<Item>(readers: readonly Reader<Item>[], isBefore: (one: Item, other: Item) => boolean): Item[] {
  const items: Item[] = [];
  while (items.length < batchItemsMax) {
    let first: { readonly item: Item; readonly rest: Item[] } | undefined;
    for (const { remaining } of readers) {
      const item = remaining.at(-1);
      if (item === undefined) return items;
      if (first === undefined || isBefore(item, first.item)) first = { item, rest: remaining };
    }
    if (first === undefined) break;
    items.push(first.item);
    first.rest.pop();
  }
  return items;
}

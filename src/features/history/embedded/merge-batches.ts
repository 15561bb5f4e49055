/** A batch is merged without a pause. */
const batchItemsMax = 4096;

interface Reader<Item> {
  readonly batches: AsyncIterator<readonly Item[]>;
  /** The rest of its present batch, with the next item at the end. */
  rest: Item[];
}

/**
 * Merges sorted lists, and holds one batch of each. The items of one list always keep their order. Nothing is given before each list has
 * begun, and the failure of one is that of all.
 */
export async function* mergeBatches<Item>(
  lists: readonly AsyncIterable<readonly Item[]>[],
  isBefore: (one: Item, other: Item) => boolean,
): AsyncGenerator<readonly Item[], void> {
  const all = lists.map((list): Reader<Item> => ({ batches: list[Symbol.asyncIterator](), rest: [] }));
  try {
    for (let open = await refill(all); open.length > 0; open = await refill(open)) yield takeFirst(open, isBefore);
  } finally {
    await Promise.all(all.map(async ({ batches }) => batches.return?.()));
  }
}

/** Resolves with the readers that have not ended. */
async function refill<Item>(readers: readonly Reader<Item>[]): Promise<readonly Reader<Item>[]> {
  const fill = async (reader: Reader<Item>): Promise<void> => {
    while (reader.rest.length === 0) {
      const next = await reader.batches.next();
      if (next.done === true) return;
      reader.rest = next.value.toReversed();
    }
  };
  await Promise.all(readers.filter(({ rest }) => rest.length === 0).map(fill));
  return readers.filter(({ rest }) => rest.length > 0);
}

/** Ends with the batch of any reader, because its next one may have the next item. */
function takeFirst<Item>(readers: readonly Reader<Item>[], isBefore: (one: Item, other: Item) => boolean): Item[] {
  const items: Item[] = [];
  while (items.length < batchItemsMax) {
    let first: { readonly item: Item; readonly rest: Item[] } | undefined;
    for (const { rest } of readers) {
      const item = rest.at(-1);
      if (item === undefined) return items;
      if (first === undefined || isBefore(item, first.item)) first = { item, rest };
    }
    if (first === undefined) break;
    items.push(first.item);
    first.rest.pop();
  }
  return items;
}

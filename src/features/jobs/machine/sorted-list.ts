/** Maximum length of a chunk, and so the most items that one insertion or deletion moves. */
const chunkLengthMax = 512;

/**
 * A list that is sorted by a comparison function, and stored in chunks. Unlike `SortedRecords`, it needs no string key
 * for each item. No two items may compare as equal.
 */
export class SortedList<Item> {
  size = 0;
  /** The items in order. No chunk is empty. */
  readonly #chunks: Item[][] = [];
  readonly #compare: (left: Item, right: Item) => number;

  constructor(compare: (left: Item, right: Item) => number) {
    this.#compare = compare;
  }

  get first(): Item | undefined {
    return this.#chunks[0]?.[0];
  }

  get last(): Item | undefined {
    return this.#chunks.at(-1)?.at(-1);
  }

  add(item: Item): void {
    const { index, chunk, at } = this.#find((other) => this.#compare(other, item) < 0);
    if (chunk.length === 0) this.#chunks.push(chunk);
    if (at === chunk.length) chunk.push(item);
    else chunk.splice(at, 0, item);
    this.size += 1;
    const half = chunkLengthMax / 2;
    if (chunk.length > chunkLengthMax) this.#chunks.splice(index, 1, chunk.slice(0, half), chunk.slice(half));
  }

  delete(item: Item): void {
    const { index, chunk, at } = this.#find((other) => this.#compare(other, item) < 0);
    if (chunk[at] !== item) return;
    chunk.splice(at, 1);
    this.size -= 1;
    if (chunk.length === 0) this.#chunks.splice(index, 1);
  }

  /**
   * Up to `count` items, starting at the first one that is not skipped. `isSkipped` must be true only for a prefix of
   * the list.
   */
  slice(count: number, isSkipped: (item: Item) => boolean = () => false): Item[] {
    const items: Item[] = [];
    for (let { index, at } = this.#find(isSkipped); items.length < count; index += 1, at = 0) {
      const chunk = this.#chunks[index];
      if (chunk === undefined) break;
      items.push(...chunk.slice(at, at + count - items.length));
    }
    return items;
  }

  /**
   * Finds the first item for which `isBefore` is false: the index of its chunk, the chunk, and its position in the
   * chunk.
   */
  #find(isBefore: (item: Item) => boolean): { index: number; chunk: Item[]; at: number } {
    const chunks = this.#chunks;
    const first = chunks[0] ?? [];
    const last = chunks.at(-1) ?? first;
    // Fast path: a queue changes mostly at its ends.
    if (first[0] === undefined || !isBefore(first[0])) return { index: 0, chunk: first, at: 0 };
    if (isBefore(last.at(-1) ?? first[0])) return { index: chunks.length - 1, chunk: last, at: last.length };
    const index = bisect(chunks.length - 1, (one) => chunks[one]?.at(-1), isBefore);
    const chunk = chunks[index] ?? [];
    return { index, chunk, at: bisect(chunk.length, (one) => chunk[one], isBefore) };
  }
}

function bisect<Item>(end: number, get: (at: number) => Item | undefined, isBefore: (item: Item) => boolean): number {
  let low = 0;
  for (let high = end; low < high;) {
    const middle = (low + high) >>> 1;
    const item = get(middle);
    if (item !== undefined && isBefore(item)) low = middle + 1;
    else high = middle;
  }
  return low;
}

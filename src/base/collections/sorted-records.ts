export interface Keyed {
  readonly key: string;
}

/** Maximum length of a chunk, which limits how many records an insertion or deletion moves. */
const chunkLengthMax = 1024;

/** Records sorted by key. They are stored in chunks, because a change to one long array would move half of it. */
export class SortedRecords<Item extends Keyed> {
  /** The records, in key order. No chunk is empty. */
  readonly #chunks: Item[][] = [];

  /** The records MUST be sorted and have distinct keys. */
  constructor(sorted: readonly Item[] = []) {
    for (let at = 0; at < sorted.length; at += chunkLengthMax) this.#chunks.push(sorted.slice(at, at + chunkLengthMax));
  }

  get(key: string): Item | undefined {
    const item = this.findFirst(key);
    return item?.key === key ? item : undefined;
  }

  /** Returns the first record whose key is not less than `key`. */
  findFirst(key: string): Item | undefined {
    const chunk = this.#chunks[this.#findChunk(key)];
    return chunk?.[lowerBound(chunk, key)];
  }

  /** Adds a record, or replaces the record with the same key. */
  set(item: Item): void {
    const index = this.#findChunk(item.key);
    const chunk = this.#chunks[index] ?? [];
    if (chunk.length === 0) this.#chunks.push(chunk);
    const at = lowerBound(chunk, item.key);
    if (chunk[at]?.key === item.key) chunk[at] = item;
    else chunk.splice(at, 0, item);
    if (chunk.length > chunkLengthMax) this.#chunks.splice(index + 1, 0, chunk.splice(chunkLengthMax / 2));
  }

  delete(key: string): void {
    const index = this.#findChunk(key);
    const chunk = this.#chunks[index] ?? [];
    const at = lowerBound(chunk, key);
    if (chunk[at]?.key !== key) return;
    chunk.splice(at, 1);
    if (chunk.length === 0) this.#chunks.splice(index, 1);
  }

  /** Iterates over the records from `key` on. The collection MUST NOT change during the iteration. */
  *from(key: string): Generator<Item, void> {
    for (let index = this.#findChunk(key); index < this.#chunks.length; index += 1) {
      const chunk = this.#chunks[index] ?? [];
      for (let at = lowerBound(chunk, key), item = chunk[at]; item !== undefined; item = chunk[(at += 1)]) yield item;
    }
  }

  /** Returns the index of the first chunk whose last key is not less than `key`, or else of the last chunk. */
  #findChunk(key: string): number {
    let low = 0;
    let high = this.#chunks.length - 1;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#chunks[middle]?.at(-1)?.key ?? key) < key) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

/** Comparator for records with distinct keys. */
export function compareKeys(left: Keyed, right: Keyed): number {
  return left.key < right.key ? -1 : 1;
}

/** Binary search for the index of the first record whose key is not less than `key`. */
function lowerBound(records: readonly Keyed[], key: string): number {
  let low = 0;
  let high = records.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((records[middle]?.key ?? key) < key) low = middle + 1;
    else high = middle;
  }
  return low;
}

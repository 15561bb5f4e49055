/** Something with a key. */
export interface Keyed {
  readonly key: string;
}

/** A change moves at most this many records. */
const chunkLengthMax = 1024;

/** Records in the order of their keys. They lie in chunks, because a change of one long list moves half of it. */
export class SortedRecords<Item extends Keyed> {
  /** None is empty. */
  readonly #chunks: Item[][] = [];

  /** The records MUST be sorted, and their keys differ. */
  constructor(sorted: readonly Item[] = []) {
    for (let at = 0; at < sorted.length; at += chunkLengthMax) this.#chunks.push(sorted.slice(at, at + chunkLengthMax));
  }

  get(key: string): Item | undefined {
    const item = this.findFirst(key);
    return item?.key === key ? item : undefined;
  }

  /** The first record whose key is not smaller. */
  findFirst(key: string): Item | undefined {
    const chunk = this.#chunks[this.#findChunk(key)];
    return chunk?.[findKeyPlace(chunk, key)];
  }

  /** Adds a record, or replaces the one of its key. */
  set(item: Item): void {
    const index = this.#findChunk(item.key);
    const chunk = this.#chunks[index] ?? [];
    if (chunk.length === 0) this.#chunks.push(chunk);
    const at = findKeyPlace(chunk, item.key);
    if (chunk[at]?.key === item.key) chunk[at] = item;
    else chunk.splice(at, 0, item);
    if (chunk.length > chunkLengthMax) this.#chunks.splice(index + 1, 0, chunk.splice(chunkLengthMax / 2));
  }

  delete(key: string): void {
    const index = this.#findChunk(key);
    const chunk = this.#chunks[index] ?? [];
    const at = findKeyPlace(chunk, key);
    if (chunk[at]?.key !== key) return;
    chunk.splice(at, 1);
    if (chunk.length === 0) this.#chunks.splice(index, 1);
  }

  /** The records from a key on. They MUST NOT change meanwhile. */
  *from(key: string): Generator<Item, void> {
    for (let index = this.#findChunk(key); index < this.#chunks.length; index += 1) {
      const chunk = this.#chunks[index] ?? [];
      for (let at = findKeyPlace(chunk, key), item = chunk[at]; item !== undefined; item = chunk[(at += 1)]) yield item;
    }
  }

  /** The first chunk that does not end before the key, or else the last one. */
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

/** The order of records whose keys differ. */
export function compareKeys(left: Keyed, right: Keyed): number {
  return left.key < right.key ? -1 : 1;
}

/** The place of the first key that is not smaller, in records that are sorted by key. */
function findKeyPlace(records: readonly Keyed[], key: string): number {
  let low = 0;
  let high = records.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((records[middle]?.key ?? key) < key) low = middle + 1;
    else high = middle;
  }
  return low;
}

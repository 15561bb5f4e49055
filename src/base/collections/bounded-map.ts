/**
 * A map that evicts the least recently set entry when it has more than `max` entries. Reading does not refresh an
 * entry.
 */
export class BoundedMap<Key, Value> implements Iterable<[Key, Value]> {
  readonly #entries = new Map<Key, Value>();
  readonly #max: number;
  /**
   * Iterator at the oldest key. It is reused across evictions, because a new iterator would have to skip all deleted
   * entries again.
   */
  #evictionIterator: Iterator<Key, undefined> | undefined;
  #setsSinceEviction = 0;

  constructor(max: number) {
    this.#max = max;
  }

  get size(): number {
    return this.#entries.size;
  }

  get(key: Key): Value | undefined {
    return this.#entries.get(key);
  }

  has(key: Key): boolean {
    return this.#entries.has(key);
  }

  /** Sets an entry and makes it the newest, even if its key already exists. */
  set(key: Key, value: Value): void {
    const entries = this.#entries;
    const { size } = entries;
    if (entries.set(key, value).size === size) {
      entries.delete(key);
      entries.set(key, value);
    }
    if (entries.size > this.#max) this.#evictOldest();
    // V8 replaces the hash table of a map as entries come and go, and an iterator keeps all of those tables alive until
    // it next advances. If nothing has been evicted for a long time, drop the iterator so that they can be freed.
    else if (this.#evictionIterator !== undefined && (this.#setsSinceEviction += 1) > this.#max) {
      this.#evictionIterator = undefined;
    }
  }

  delete(key: Key): boolean {
    return this.#entries.delete(key);
  }

  clear(): void {
    this.#entries.clear();
    this.#evictionIterator = undefined;
  }

  /** Iterates from the oldest entry to the newest. */
  [Symbol.iterator](): Iterator<[Key, Value]> {
    return this.#entries.entries();
  }

  #evictOldest(): void {
    const oldest = (this.#evictionIterator ??= this.#entries.keys()).next();
    if (oldest.done !== true) this.#entries.delete(oldest.value);
    this.#setsSinceEviction = 0;
  }
}

/** A map that forgets the entry which was set longest ago, when it has more than `max`. Reading does not make an entry younger. */
export class BoundedMap<Key, Value> implements Iterable<[Key, Value]> {
  readonly #entries = new Map<Key, Value>();
  readonly #max: number;
  /** One iterator serves many deletions, because a new one would pass all deleted entries again. */
  #oldest: Iterator<Key, undefined> | undefined;
  #setsSinceForgetting = 0;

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

  /** The entry becomes the youngest, also if its key is known. */
  set(key: Key, value: Value): void {
    const entries = this.#entries;
    const { size } = entries;
    if (entries.set(key, value).size === size) {
      entries.delete(key);
      entries.set(key, value);
    }
    if (entries.size > this.#max) this.#forgetOldest();
    // An iterator that does not move keeps every table alive that the map has had since.
    else if (this.#oldest !== undefined && (this.#setsSinceForgetting += 1) > this.#max) this.#oldest = undefined;
  }

  delete(key: Key): boolean {
    return this.#entries.delete(key);
  }

  clear(): void {
    this.#entries.clear();
    this.#oldest = undefined;
  }

  /** The oldest comes first. */
  [Symbol.iterator](): Iterator<[Key, Value]> {
    return this.#entries.entries();
  }

  #forgetOldest(): void {
    const oldest = (this.#oldest ??= this.#entries.keys()).next();
    if (oldest.done !== true) this.#entries.delete(oldest.value);
    this.#setsSinceForgetting = 0;
  }
}

/** An LRU cache that is bounded by the total weight of its values. */
export class RecordCache<Value> {
  readonly #entries = new Map<string, { readonly value: Value; weightBytes: number }>();
  readonly #bytesMax: number;
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  has(key: string): boolean {
    return this.#entries.has(key);
  }

  /** Returns a value, and marks it as the most recently used. */
  get(key: string): Value | undefined {
    const entry = this.#entries.get(key);
    if (entry === undefined) return undefined;
    this.#entries.delete(key);
    this.#entries.set(key, entry);
    return entry.value;
  }

  set(key: string, value: Value, weightBytes: number): void {
    this.#bytes += weightBytes - (this.#entries.get(key)?.weightBytes ?? 0);
    this.#entries.set(key, { value, weightBytes });
    for (const [oldest, entry] of this.#entries) {
      if (this.#bytes <= this.#bytesMax) return;
      this.#entries.delete(oldest);
      this.#bytes -= entry.weightBytes;
    }
  }

  /** Adds to the weight of an entry. Nothing is evicted until the next `set`. */
  addWeight(key: string, weightBytes: number): void {
    const entry = this.#entries.get(key);
    if (entry === undefined) return;
    entry.weightBytes += weightBytes;
    this.#bytes += weightBytes;
  }
}

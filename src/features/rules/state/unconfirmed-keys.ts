/** With more writes, or with more keys in one of them, all keys count. */
const writesMax = 32;
const keysMax = 1024;

/** The keys of a slot whose records the next owner may not find as they are now. Placement confirms the writes of a slot in their order. */
export class UnconfirmedKeys {
  readonly #writes: { readonly number: number; readonly keys: ReadonlySet<string> }[] = [];
  #last = 0;
  #confirmed = 0;
  /** Until this write is confirmed, all keys count. What the last owner has left may not be confirmed either. */
  #allUntil = 1;

  has(key: string): boolean {
    if (this.#confirmed < this.#allUntil) return true;
    for (const { keys } of this.#writes) if (keys.has(key)) return true;
    return false;
  }

  /** All keys count until the next write is confirmed. */
  addAll(): void {
    this.#allUntil = this.#last + 1;
  }

  /** A write begins. Returns what to call when it is confirmed. It keeps only the names, because decoded keys would fill the heap while the disk works. */
  add(keys: ReadonlyMap<string, unknown>): () => void {
    const number = (this.#last += 1);
    if (keys.size > keysMax || this.#writes.length >= writesMax) this.#allUntil = number;
    else if (keys.size > 0) this.#writes.push({ number, keys: new Set(keys.keys()) });
    return () => {
      this.#confirmed = Math.max(this.#confirmed, number);
      while ((this.#writes[0]?.number ?? Infinity) <= number) this.#writes.shift();
    };
  }
}

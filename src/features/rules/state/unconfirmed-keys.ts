/** Beyond `writesMax` open writes, or `keysMax` keys in one write, all keys count as unconfirmed. */
const writesMax = 32;
const keysMax = 1024;

/**
 * Tracks which keys of a stateful rule have a write that the replicas have not confirmed yet. An event for such a key
 * must not be acknowledged as "changes nothing", because after a crash the next owner might find an older state.
 *
 * There is one instance per *slot*, a group of keys that are written together. The writes of a slot are confirmed in
 * order.
 */
export class UnconfirmedKeys {
  readonly #writes: { readonly number: number; readonly keys: ReadonlySet<string> }[] = [];
  #lastWriteNumber = 0;
  #confirmedWriteNumber = 0;
  /**
   * All keys count as unconfirmed until the write with this number is confirmed. It starts at 1, because the records of
   * the previous owner may be unconfirmed too.
   */
  #allUnconfirmedUntil = 1;

  has(key: string): boolean {
    if (this.#confirmedWriteNumber < this.#allUnconfirmedUntil) return true;
    for (const { keys } of this.#writes) if (keys.has(key)) return true;
    return false;
  }

  /** Marks all keys as unconfirmed until the next write is confirmed. */
  addAll(): void {
    this.#allUnconfirmedUntil = this.#lastWriteNumber + 1;
  }

  /**
   * Registers a write, and returns the function to call when it is confirmed. Only the key names are retained, because
   * decoded keys would fill the heap during a slow disk write.
   */
  add(keys: ReadonlyMap<string, unknown>): () => void {
    const number = (this.#lastWriteNumber += 1);
    if (keys.size > keysMax || this.#writes.length >= writesMax) this.#allUnconfirmedUntil = number;
    else if (keys.size > 0) this.#writes.push({ number, keys: new Set(keys.keys()) });
    return () => {
      this.#confirmedWriteNumber = Math.max(this.#confirmedWriteNumber, number);
      while ((this.#writes[0]?.number ?? Infinity) <= number) this.#writes.shift();
    };
  }
}

/** With more writes, or with more keys in one of them, all keys count. */
const writesMax = 32;
const keysMax = 1024;

type Keys = Pick<ReadonlySet<string>, 'has' | 'size'>;

/** The keys of a slot whose records the next owner may not find as they are now. Placement confirms the writes of a slot in their order. */
export class UnconfirmedKeys {
  readonly #writes: { readonly number: number; readonly keys: Keys }[] = [];
  #last = 0;
  #confirmed = 0;
  /** Until this write is confirmed, all keys count. What the last owner has left may not be confirmed either. */
  #allUntil = 1;

  has(key: string): boolean {
    if (this.#confirmed < this.#allUntil) return true;
    for (const { keys } of this.#writes) if (keys.has(key)) return true;
    return false;
  }

  /** A write begins. Returns what to call when it is confirmed. */
  add(keys: Keys): () => void {
    const number = (this.#last += 1);
    if (keys.size > keysMax || this.#writes.length >= writesMax) this.#allUntil = number;
    else if (keys.size > 0) this.#writes.push({ number, keys });
    return () => {
      this.#confirmed = Math.max(this.#confirmed, number);
      while ((this.#writes[0]?.number ?? Infinity) <= number) this.#writes.shift();
    };
  }
}

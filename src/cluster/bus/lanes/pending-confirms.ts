import type { ConfirmListener, EventCopy } from '../outlet.js';

/** An open confirmation. `confirming` is `undefined` once it is settled or nobody waits for it. */
export interface Owed {
  readonly number: number;
  readonly copy: EventCopy;
  confirming: ConfirmListener | undefined;
}

/**
 * The open confirmations of one level, sorted by number. It uses one long-lived array: a `Map` replaces its tables as
 * it grows, and the old tables keep dead entries alive through several garbage collections. That cost a third of the
 * publisher's time.
 */
export class PendingConfirms {
  readonly #items: Owed[] = [];
  /** All items before this index are closed. */
  #head = 0;
  #size = 0;

  /** Number of open confirmations. */
  get size(): number {
    return this.#size;
  }

  /** Length of the array: a small multiple of `size`, apart from the first few hundred. */
  get placesHeld(): number {
    return this.#items.length;
  }

  /** Adds a confirmation. Its number MUST be larger than all others. */
  push(owed: Owed): void {
    if (this.#items.length >= compactMin && this.#items.length >= this.#size * 2) this.#compact();
    this.#items.push(owed);
    this.#size += 1;
  }

  /** The oldest open confirmation. */
  first(): Owed | undefined {
    let owed = this.#items[this.#head];
    while (owed !== undefined && owed.confirming === undefined) {
      this.#head += 1;
      owed = this.#items[this.#head];
    }
    return owed;
  }

  /** The open confirmation with this number. */
  find(number: number): Owed | undefined {
    let low = this.#head;
    let high = this.#items.length - 1;
    while (low <= high) {
      const middle = (low + high) >>> 1;
      const owed = this.#items[middle];
      if (owed === undefined) return undefined;
      if (owed.number === number) return owed.confirming === undefined ? undefined : owed;
      if (owed.number < number) low = middle + 1;
      else high = middle - 1;
    }
    return undefined;
  }

  /** Closes a confirmation. Returns its listener, or `undefined` if it was closed before. */
  end(owed: Owed): ConfirmListener | undefined {
    const { confirming } = owed;
    if (confirming === undefined) return undefined;
    owed.confirming = undefined;
    this.#size -= 1;
    return confirming;
  }

  /** Closes all. Returns their listeners and copies. */
  takeAll(): readonly (readonly [ConfirmListener, EventCopy])[] {
    const taken: (readonly [ConfirmListener, EventCopy])[] = [];
    for (const owed of this.#items) {
      const confirming = this.end(owed);
      if (confirming !== undefined) taken.push([confirming, owed.copy]);
    }
    this.#items.length = 0;
    this.#head = 0;
    return taken;
  }

  /** Works in place, so that no old array is left behind. */
  #compact(): void {
    let kept = 0;
    for (let index = this.#head; index < this.#items.length; index += 1) {
      const owed = this.#items[index];
      if (owed?.confirming === undefined) continue;
      this.#items[kept] = owed;
      kept += 1;
    }
    this.#items.length = kept;
    this.#head = 0;
  }
}

/** Shorter arrays are not compacted. */
const compactMin = 256;

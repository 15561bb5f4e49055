import type { ConfirmListener, EventCopy } from '../outlet.js';

/** A pending confirmation. `confirming` becomes `undefined` once it is settled or its publisher stops waiting. */
export interface Owed {
  readonly number: number;
  /** The recipient of the event: its node, and the groups for which that node was chosen. */
  readonly copy: EventCopy;
  confirming: ConfirmListener | undefined;
}

/**
 * The pending confirmations of one level, sorted by sequence number. Uses one long-lived array instead of a `Map`: a
 * `Map` replaces its tables as it grows, and the old tables keep dead entries alive through several garbage
 * collections, which costs a third of the publisher's time.
 */
export class PendingConfirms {
  readonly #items: Owed[] = [];
  /** All items before this index are closed. */
  #head = 0;
  #size = 0;

  /** Number of pending confirmations. */
  get size(): number {
    return this.#size;
  }

  /**
   * Length of the backing array, for tests. Beyond the first few hundred entries, it stays a small multiple of `size`.
   */
  get backingLength(): number {
    return this.#items.length;
  }

  /** Adds a confirmation. Its number MUST be larger than all others. */
  push(owed: Owed): void {
    if (this.#items.length >= compactMin && this.#items.length >= this.#size * 2) this.#compact();
    this.#items.push(owed);
    this.#size += 1;
  }

  /** The oldest pending confirmation. */
  first(): Owed | undefined {
    let owed = this.#items[this.#head];
    while (owed !== undefined && owed.confirming === undefined) {
      this.#head += 1;
      owed = this.#items[this.#head];
    }
    return owed;
  }

  /** Finds the pending confirmation with this sequence number, by binary search. */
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

  /** Closes all confirmations. Returns their listeners and recipients. */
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

  /** Removes closed entries in place, so that no old array is left behind. */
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

/** Minimum array length for compaction. */
const compactMin = 256;

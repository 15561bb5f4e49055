import type { ConfirmListener, EventCopy } from '../outlet.ts';

/** A pending confirmation. `confirming` becomes `undefined` once it is settled or its publisher stops waiting. */
export interface PendingConfirm {
  readonly number: number;
  /** The recipient of the event: its node, and the groups for which that node was chosen. */
  readonly copy: EventCopy;
  confirming: ConfirmListener | undefined;
}

/**
 * The events sent to one peer for which a publisher still awaits a confirmation, sorted by sequence number.
 * `LaneConfirms` has one such list for each level: `written`, `delivered` and `handled`.
 *
 * It uses one long-lived array instead of a `Map`. A `Map` replaces its tables as it grows, and the old tables keep
 * dead entries alive through several garbage collections, which costs a third of the publisher's time.
 */
export class PendingConfirms {
  readonly #items: PendingConfirm[] = [];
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
  push(entry: PendingConfirm): void {
    if (this.#items.length >= compactMin && this.#items.length >= this.#size * 2) this.#compact();
    this.#items.push(entry);
    this.#size += 1;
  }

  /** The oldest pending confirmation. */
  first(): PendingConfirm | undefined {
    let entry = this.#items[this.#head];
    while (entry !== undefined && entry.confirming === undefined) {
      this.#head += 1;
      entry = this.#items[this.#head];
    }
    return entry;
  }

  /** Finds the pending confirmation with this sequence number, by binary search. */
  find(number: number): PendingConfirm | undefined {
    let low = this.#head;
    let high = this.#items.length - 1;
    while (low <= high) {
      const middle = (low + high) >>> 1;
      const entry = this.#items[middle];
      if (entry === undefined) return undefined;
      if (entry.number === number) return entry.confirming === undefined ? undefined : entry;
      if (entry.number < number) low = middle + 1;
      else high = middle - 1;
    }
    return undefined;
  }

  /** Closes a confirmation. Returns its listener, or `undefined` if it was closed before. */
  close(entry: PendingConfirm): ConfirmListener | undefined {
    const { confirming: listener } = entry;
    if (listener === undefined) return undefined;
    entry.confirming = undefined;
    this.#size -= 1;
    return listener;
  }

  /** Closes all confirmations. Returns their listeners and recipients. */
  takeAll(): readonly (readonly [ConfirmListener, EventCopy])[] {
    const closed: (readonly [ConfirmListener, EventCopy])[] = [];
    for (const entry of this.#items) {
      const listener = this.close(entry);
      if (listener !== undefined) closed.push([listener, entry.copy]);
    }
    this.#items.length = 0;
    this.#head = 0;
    return closed;
  }

  /** Removes closed entries in place, so that no old array is left behind. */
  #compact(): void {
    let liveCount = 0;
    for (let index = this.#head; index < this.#items.length; index += 1) {
      const entry = this.#items[index];
      if (entry?.confirming === undefined) continue;
      this.#items[liveCount] = entry;
      liveCount += 1;
    }
    this.#items.length = liveCount;
    this.#head = 0;
  }
}

/** Minimum array length for compaction. */
const compactMin = 256;

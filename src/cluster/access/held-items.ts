import { ClusterError } from '../../base/errors.ts';
import { estimateMutableBytes } from '../../base/heap-bytes.ts';

/**
 * Size of the unprocessed items above which the caller stops reading from a producer on this node. A link to a producer
 * on another node pauses at the same size.
 */
const pendingBytesMax = 1_048_576;
/** Granularity of charges. Updating the charge for every item would cost more than processing a small item. */
const chargeStepBytes = 4096;

/** The budget that the items of a stream are charged to. */
export interface ItemCapacity {
  /** Maximum bytes that one stream may hold, not counting its newest item. */
  readonly bytesMax: number;
  /** Charges bytes until the returned function is called. Throws `overloaded`. */
  readonly charge: (bytes: number) => () => void;
  /** Like `charge`, but never refuses. */
  readonly forceCharge: (bytes: number) => () => void;
}

/**
 * Which processed items stay in memory: all of them, if the reader collects them, or only the last. There is no `none`,
 * because a loop over the items refers to the last one until the next arrives.
 */
export type RetainedItems = 'last' | 'all';

/**
 * Accounts for the heap that the items of one streamed response occupy on their way to a client, so that a slow reader
 * cannot fill the heap of the node. The estimated size of the items is *charged* to the reader's login, which means
 * that it counts against that login's memory budget.
 *
 * `Usage.holdItems` creates one per stream. The caller calls `add` when an item arrives and `markProcessed` when the
 * reader has processed it, pauses a local source while `isFull`, and calls `close` at the end.
 */
export class HeldItems {
  readonly #capacity: ItemCapacity;
  readonly #retained: RetainedItems;
  /** Size of each unprocessed item, oldest first. */
  readonly #pending: number[] = [];
  #pendingBytes = 0;
  /** Size of the processed items that the reader still retains. */
  #retainedBytes = 0;
  /** The current charge, a multiple of `chargeStepBytes`. It shrinks only when less than half of it is needed. */
  #chargedBytes = 0;
  #release: (() => void) | undefined;

  constructor(capacity: ItemCapacity, retained: RetainedItems) {
    this.#capacity = capacity;
    this.#retained = retained;
  }

  get isFull(): boolean {
    return this.#pendingBytes > pendingBytesMax;
  }

  /** Counts a new item. Throws `overloaded`, in which case the item is not counted. */
  add(item: unknown): void {
    const { bytesMax } = this.#capacity;
    if (this.#retained === 'last') this.#retainedBytes = 0;
    if (this.#pendingBytes + this.#retainedBytes > bytesMax) {
      throw new ClusterError('overloaded', 'the items that wait for this reader take too much of the heap');
    }
    const bytes = estimateMutableBytes(item, 2 * bytesMax, true);
    this.#setCharge(this.#pendingBytes + this.#retainedBytes + bytes);
    this.#pending.push(bytes);
    this.#pendingBytes += bytes;
  }

  /** Marks the oldest item as processed. */
  markProcessed(): void {
    const bytes = this.#pending.shift() ?? 0;
    this.#pendingBytes -= bytes;
    this.#retainedBytes = this.#retained === 'last' ? bytes : this.#retainedBytes + bytes;
  }

  /** Releases the charge. Idempotent. `add` must not be called afterwards. */
  close(): void {
    this.#setCharge(0);
  }

  /** Adjusts the charge to cover `bytes`. If a larger charge is refused, it restores the old one and throws. */
  #setCharge(bytes: number): void {
    const before = this.#chargedBytes;
    const needed = bytes < chargeStepBytes ? 0 : Math.ceil(bytes / chargeStepBytes) * chargeStepBytes;
    if (needed <= before && needed * 2 >= before) return;
    // Release the old charge first, so that the stream is not refused because of its own earlier items.
    this.#release?.();
    this.#release = undefined;
    this.#chargedBytes = needed;
    if (needed === 0) return;
    try {
      this.#release = needed > before ? this.#capacity.charge(needed) : this.#capacity.forceCharge(needed);
    } catch (error) {
      this.#chargedBytes = before;
      if (before > 0) this.#release = this.#capacity.forceCharge(before);
      throw error;
    }
  }
}

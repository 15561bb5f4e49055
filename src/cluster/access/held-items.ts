import { ClusterError } from '../../base/errors.js';
import { toLiveBytes } from '../../base/heap-bytes.js';

/** While the items that a reader has not done take this much, a source in this node is not read. A link stops at the same size. */
const pendingBytesMax = 1_048_576;
/** Items are counted in such steps, because counting takes longer than a small item. */
const stepBytes = 4096;

/** Where the items of a stream count. */
export interface ItemCapacity {
  /** What one stream may hold before its newest item. */
  readonly bytesMax: number;
  /** Counts until the returned function is called. Throws `overloaded`. */
  readonly open: (bytes: number) => () => void;
  /** The same without a refusal. */
  readonly keep: (bytes: number) => () => void;
}

/** What a reader keeps of the items that it has done. Even one that keeps nothing has the last one in a variable, and so does its source. */
export type KeptItems = 'last' | 'all';

/** The heap that the items of one stream take on their way to a login. */
export class HeldItems {
  readonly #capacity: ItemCapacity;
  readonly #kept: KeptItems;
  /** The bytes of each item that is not done, the oldest first. */
  readonly #pending: number[] = [];
  #pendingBytes = 0;
  #doneBytes = 0;
  #countedBytes = 0;
  #release: (() => void) | undefined;

  constructor(capacity: ItemCapacity, kept: KeptItems) {
    this.#capacity = capacity;
    this.#kept = kept;
  }

  get isFull(): boolean {
    return this.#pendingBytes > pendingBytesMax;
  }

  /** An item has come. Throws `overloaded`, and then does not count it. */
  add(item: unknown): void {
    const { bytesMax } = this.#capacity;
    if (this.#kept === 'last') this.#doneBytes = 0;
    if (this.#pendingBytes + this.#doneBytes > bytesMax) {
      throw new ClusterError('overloaded', 'the items that wait for this reader take too much of the heap');
    }
    const bytes = toLiveBytes(item, 2 * bytesMax, true);
    this.#count(this.#pendingBytes + this.#doneBytes + bytes);
    this.#pending.push(bytes);
    this.#pendingBytes += bytes;
  }

  /** The reader has done the oldest item. */
  finish(): void {
    const bytes = this.#pending.shift() ?? 0;
    this.#pendingBytes -= bytes;
    this.#doneBytes = this.#kept === 'last' ? bytes : this.#doneBytes + bytes;
  }

  /** Idempotent. No item may follow. */
  close(): void {
    this.#count(0);
  }

  #count(bytes: number): void {
    const before = this.#countedBytes;
    const wanted = bytes < stepBytes ? 0 : Math.ceil(bytes / stepBytes) * stepBytes;
    if (wanted <= before && wanted * 2 >= before) return;
    // It is opened again, so that it is not refused for its own earlier items.
    this.#release?.();
    this.#release = undefined;
    this.#countedBytes = wanted;
    if (wanted === 0) return;
    try {
      this.#release = wanted > before ? this.#capacity.open(wanted) : this.#capacity.keep(wanted);
    } catch (error) {
      this.#countedBytes = before;
      if (before > 0) this.#release = this.#capacity.keep(before);
      throw error;
    }
  }
}

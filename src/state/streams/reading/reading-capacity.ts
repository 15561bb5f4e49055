import type { Clock } from '../../../base/clock.ts';
import { TurnBudget } from '../../../base/time/turn-budget.ts';
import { shareOfHeap } from '../../../base/heap-table.ts';
import type { LogBatch } from '../../../io/storage/log.ts';
import { countBytes, sliceBytesMax } from './cut-batches.ts';

/**
 * Stored bytes that may be decoded in one turn of the event loop, in which the values are often encoded again too. A
 * larger record gets a turn of its own.
 */
export const turnBytes = 65_536;
/** Heap bytes per stored byte after decoding, for a value that consists of empty objects. */
const decodedFactor = 64;

/**
 * Limits how much the stream readers of one node decode, because decoded values take far more heap than their records,
 * and decoding blocks the event loop. There are two limits:
 *
 * - Each turn of the event loop decodes about `turnBytes`, or one larger record.
 * - While readers hold many decoded events (`isTight`), they decode single records instead of groups (*slices*).
 */
export class ReadingCapacity {
  readonly #budget: TurnBudget;
  readonly #heldBytesMax: number;
  #heldBytes = 0;

  constructor(clock: Clock, heapLimitBytes: number) {
    this.#budget = new TurnBudget(clock, turnBytes);
    this.#heldBytesMax = shareOfHeap('streamReaders', heapLimitBytes) / decodedFactor;
  }

  get isTight(): boolean {
    return this.#heldBytes > this.#heldBytesMax;
  }

  /** Returns a promise if decoding this many bytes must wait for a later turn. */
  waitForBudget(bytes: number): Promise<void> | undefined {
    if (bytes === 0 || this.#budget.take(bytes)) return undefined;
    return this.#budget.runLater(bytes, () => undefined);
  }

  /** Like `waitForBudget`, for a reader that paces itself except for large records. */
  waitIfLarge(slice: readonly LogBatch[]): Promise<void> | undefined {
    const bytes = countBytes(slice);
    return bytes > turnBytes ? this.waitForBudget(bytes) : undefined;
  }

  /**
   * Records that a reader now holds `bytes` of records instead of `previousBytes`. A large record counts as 0, because
   * it is decoded alone and nothing is decoded ahead of it.
   */
  updateHeldBytes(previousBytes: number, bytes: number): void {
    this.#heldBytes += (bytes > sliceBytesMax ? 0 : bytes) - (previousBytes > sliceBytesMax ? 0 : previousBytes);
  }
}

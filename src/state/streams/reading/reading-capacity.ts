import type { Clock } from '../../../base/clock.ts';
import { type Sliced, SliceQueue } from '../../../base/time/slices.ts';
import { TurnBudget } from '../../../base/time/turn-budget.ts';
import { shareOfHeap } from '../../../base/heap-table.ts';
import type { LogBatch } from '../../../io/storage/log.ts';
import { countBytes, sliceBytesMax } from './cut-batches.ts';
import type { EventReader } from './event-reader.ts';

/**
 * Stored bytes that may be decoded in one turn of the event loop, in which the values are often encoded again too. A
 * larger record is decoded incrementally.
 */
export const turnBytes = 65_536;
/** Heap bytes per stored byte after decoding, for a value that consists of empty objects. */
const decodedFactor = 64;

/**
 * Limits how much the stream readers of one node decode, because decoded values take far more heap than their records,
 * and decoding blocks the event loop. There are three limits:
 *
 * - Each turn of the event loop decodes at most `turnBytes`.
 * - Larger records are decoded incrementally, and one at a time, because a value's memory cannot be counted before its
 *   decoding has ended.
 * - While readers hold many decoded events (`isTight`), they decode single records instead of groups (*slices*).
 */
export class ReadingCapacity {
  readonly #budget: TurnBudget;
  readonly #largeRecordQueue: SliceQueue;
  readonly #heldBytesMax: number;
  #heldBytes = 0;

  constructor(clock: Clock, heapLimitBytes: number) {
    this.#budget = new TurnBudget(clock, turnBytes);
    this.#largeRecordQueue = new SliceQueue(clock);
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

  /** Decodes a large record incrementally, after those of other readers. */
  decodeLarge(work: Sliced<void>): Promise<void> {
    return this.#largeRecordQueue.run(work);
  }

  /**
   * If `slice` is a large record, returns a promise that resolves when `EventReader.decodeLargeRecord` has decoded it.
   */
  prepareLarge(reader: EventReader, slice: readonly LogBatch[], isNeeded: () => boolean): Promise<void> | undefined {
    return countBytes(slice) > turnBytes ? this.decodeLarge(reader.decodeLargeRecord(slice, isNeeded)) : undefined;
  }

  /**
   * Records that a reader now holds `bytes` of records instead of `previousBytes`. A large record counts as 0, because
   * it is decoded alone and nothing is decoded ahead of it.
   */
  updateHeldBytes(previousBytes: number, bytes: number): void {
    this.#heldBytes += (bytes > sliceBytesMax ? 0 : bytes) - (previousBytes > sliceBytesMax ? 0 : previousBytes);
  }
}

import type { Clock } from '../../../base/clock.js';
import { type Sliced, SliceQueue } from '../../../base/time/slices.js';
import { TurnBudget } from '../../../base/time/turn-budget.js';
import { shareOfHeap } from '../../../base/heap-table.js';
import type { LogBatch } from '../../../io/storage/log.js';
import { countBytes, pieceBytes } from './cut-batches.js';
import type { EventReader } from './event-reader.js';

/** The stored bytes that are decoded in one turn, in which their values are often encoded again too. A larger record is decoded in slices. */
export const turnBytes = 65_536;
/** The heap that one stored byte takes after decoding, if it is an empty object. */
const decodedFactor = 64;

/**
 * Keeps the readings of one node from decoding together. A value reaches its reader in the turn in which its decoding ends, and is counted or
 * refused there. So one large record is decoded at a time, and while many readers hold pieces, further ones take single records.
 */
export class ReadingCapacity {
  readonly #budget: TurnBudget;
  readonly #large: SliceQueue;
  readonly #heldBytesMax: number;
  #heldBytes = 0;

  constructor(clock: Clock, heapLimitBytes: number) {
    this.#budget = new TurnBudget(clock, turnBytes);
    this.#large = new SliceQueue(clock);
    this.#heldBytesMax = shareOfHeap('streamReaders', heapLimitBytes) / decodedFactor;
  }

  get isTight(): boolean {
    return this.#heldBytes > this.#heldBytesMax;
  }

  /** Returns a promise if a piece of this size must wait for a later turn. */
  findTurn(bytes: number): Promise<void> | undefined {
    if (bytes === 0 || this.#budget.take(bytes)) return undefined;
    return this.#budget.runLater(bytes, () => undefined);
  }

  /** Decodes a large record in slices, after those of other readers. */
  decodeLarge(work: Sliced<void>): Promise<void> {
    return this.#large.run(work);
  }

  /** Returns a promise if the piece is a large record. The reader has decoded it by then, see `EventReader.prepare`. */
  prepareLarge(reader: EventReader, piece: readonly LogBatch[], isWanted: () => boolean): Promise<void> | undefined {
    return countBytes(piece) > turnBytes ? this.decodeLarge(reader.prepare(piece, isWanted)) : undefined;
  }

  /** A reader holds a piece of the size `bytes` in place of one of the size `before`. A large record is a piece alone, and nothing is decoded ahead of it. */
  replace(before: number, bytes: number): void {
    this.#heldBytes += (bytes > pieceBytes ? 0 : bytes) - (before > pieceBytes ? 0 : before);
  }
}

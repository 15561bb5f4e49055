import type { NewBatch, RecordBatch } from '../log.js';
import type { Checksum, SegmentHeader } from './layout.js';
import { PendingBatch } from './pending-batch.js';
import { removedRecords } from './record-cursor.js';
import { type RecordChoice, removeRecords } from './remove-records.js';
import { WriterSegment } from './writer-segment.js';

/** Batches in a row of which no record is left. They become one. */
interface RemovedRow {
  readonly batch: RecordBatch;
  next: number;
}

/**
 * Makes the content of a file that replaces segments in a row, without the records that nobody needs. Batches keep their lives and their
 * origins. Everything before the new file, and in it, must be synced.
 */
export class SegmentRewriter {
  readonly name: string;
  kept = 0;
  removed = 0;
  readonly #segment: WriterSegment;
  readonly #isNeeded: RecordChoice;
  readonly #checksum: Checksum;
  #row: RemovedRow | undefined;

  /** `header` is that of the first segment. The new file gets its name. */
  constructor(header: SegmentHeader, isNeeded: RecordChoice, checksum: Checksum) {
    this.#segment = WriterSegment.create(header, checksum);
    this.name = this.#segment.name;
    this.#isNeeded = isNeeded;
    this.#checksum = checksum;
  }

  /** Returns what the file begins with. */
  begin(): Uint8Array {
    return this.#segment.takeHeader();
  }

  /** Takes the next batch, and returns what to write. */
  add(batch: RecordBatch): readonly Uint8Array[] {
    const { body, kept, removed } = removeRecords(batch, this.#isNeeded);
    this.kept += kept;
    this.removed += removed;
    if (kept > 0 || batch.origin !== undefined) return [...this.finish(), this.#seal(batch, { ...batch, body })];
    const row = this.#row;
    const isSameRow = row?.next === batch.first && row.batch.life === batch.life && row.batch.term === batch.term;
    if (row !== undefined && isSameRow && batch.next - row.batch.first < rowMax) {
      row.next = batch.next;
      return [];
    }
    const parts = this.finish();
    this.#row = { batch, next: batch.next };
    return parts;
  }

  /** Returns what is left to write. */
  finish(): readonly Uint8Array[] {
    const row = this.#row;
    this.#row = undefined;
    if (row === undefined) return [];
    const { batch, next } = row;
    const count = next - batch.first;
    return [this.#seal(batch, { count, body: removedRecords(count) })];
  }

  #seal({ first, life, timeMs, term = 0 }: RecordBatch, content: NewBatch): Uint8Array {
    const pending = PendingBatch.copy(content, timeMs, term);
    pending.first = first;
    return pending.seal({ life, seed: this.#segment.seed, synced: first }, this.#checksum);
  }
}

/** The count of a batch has four bytes. */
const rowMax = 0x8000_0000;

import type { NewBatch, RecordBatch } from '../log.ts';
import type { Checksum, SegmentHeader } from './layout.ts';
import { PendingBatch } from './pending-batch.ts';
import { removedRecords } from './record-cursor.ts';
import { type RecordFilter, removeRecords } from './remove-records.ts';
import { WriterSegment } from './writer-segment.ts';

/** A run of consecutive batches whose records were all removed. It is written as a single batch. */
interface RemovedRun {
  readonly batch: RecordBatch;
  next: number;
}

/**
 * Produces the content of a compacted segment file for `LogCleaner`, which does the I/O. The file replaces consecutive
 * segments of a log, and omits the records that are no longer needed. Batches keep their sequences, their generation
 * and, if they were copied from another log, their origin. All records in and before the new file must already be
 * synced.
 */
export class SegmentRewriter {
  readonly name: string;
  /** Numbers of records that were retained and removed so far. */
  kept = 0;
  removed = 0;
  readonly #segment: WriterSegment;
  readonly #isNeeded: RecordFilter;
  readonly #checksum: Checksum;
  #removedRun: RemovedRun | undefined;

  /** `header` is that of the first replaced segment, whose name the new file gets. */
  constructor(header: SegmentHeader, isNeeded: RecordFilter, checksum: Checksum) {
    this.#segment = WriterSegment.create(header, checksum);
    this.name = this.#segment.name;
    this.#isNeeded = isNeeded;
    this.#checksum = checksum;
  }

  /** Returns the segment header. */
  begin(): Uint8Array {
    return this.#segment.takeHeader();
  }

  /** Compacts the next batch, and returns the bytes to write. */
  add(batch: RecordBatch): readonly Uint8Array[] {
    const { body, kept, removed } = removeRecords(batch, this.#isNeeded);
    this.kept += kept;
    this.removed += removed;
    // A batch with an origin is written separately even if it is empty, so that its origin is preserved.
    if (kept > 0 || batch.origin !== undefined) return [...this.finish(), this.#seal(batch, { ...batch, body })];
    const run = this.#removedRun;
    const isSameRun = run?.next === batch.first && run.batch.life === batch.life && run.batch.term === batch.term;
    if (run !== undefined && isSameRun && batch.next - run.batch.first < runRecordsMax) {
      run.next = batch.next;
      return [];
    }
    const parts = this.finish();
    this.#removedRun = { batch, next: batch.next };
    return parts;
  }

  /** Flushes the pending run of removed batches, and returns the bytes to write. */
  finish(): readonly Uint8Array[] {
    const run = this.#removedRun;
    this.#removedRun = undefined;
    if (run === undefined) return [];
    const { batch, next } = run;
    const count = next - batch.first;
    return [this.#seal(batch, { count, body: removedRecords(count) })];
  }

  #seal({ first, life: generation, timeMs, term = 0 }: RecordBatch, content: NewBatch): Uint8Array {
    const pending = PendingBatch.copy(content, timeMs, term);
    pending.first = first;
    return pending.seal({ generation, seed: this.#segment.seed, synced: first }, this.#checksum);
  }
}

/** Maximum number of records in a run, because the count of a batch is a 32-bit field. */
const runRecordsMax = 0x8000_0000;

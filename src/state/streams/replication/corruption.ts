/**
 * Recognizes corrupt records in the log of a replicated stream, so that they can be replaced with those of another
 * replica. Corruption has two forms. A log reports records that it cannot read as a `damaged` gap. And a follower,
 * whose log cannot have holes, stores a _placeholder_ where its leader has sent a gap.
 */
import { invariant } from '../../../base/assert.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import type { GapBatch, LogBatch, LogReader, NewBatch, RecordBatch } from '../../../io/storage/log.ts';
import { RecordCursor, sliceRecords } from '../../../io/storage/machine/record-cursor.ts';
import { recordHeadBytes, RecordWriter } from '../../../io/storage/machine/record-writer.ts';

/** A half-open range of sequences: `next` is the one after the last. */
export interface SequenceRange {
  readonly first: number;
  readonly next: number;
}

/** Creates the gap that marks these records as corrupt. */
export function createCorruptGap({ first, next }: SequenceRange): GapBatch {
  return { kind: 'gap', first, next, reason: 'damaged' };
}

/**
 * Creates a placeholder: a batch that occupies the sequences of records which the leader has lost. It begins with a
 * record that has no topic, metadata or value.
 */
export function createPlaceholder({ first, next }: SequenceRange): NewBatch {
  const writer = new RecordWriter();
  writer.add({ topic: '', value: emptyBytes }, 0);
  if (next - first > 1) writer.addRemoved(next - first - 1);
  return writer.take();
}

/**
 * True for a gap of corrupt records and for a placeholder. A read that starts inside a placeholder gets a batch with
 * only removed records. Set `isCleaned` if the stream removes single records itself, because such a batch is then
 * normal.
 */
export function isCorrupt(batch: LogBatch, isCleaned: boolean): boolean {
  if (batch.kind === 'gap') return batch.reason === 'damaged';
  // A placeholder has at most two record headers and no origin, and its first record is only a header.
  if (batch.body.length > 2 * recordHeadBytes || batch.origin !== undefined) return false;
  const cursor = new RecordCursor();
  cursor.open(batch);
  return cursor.move() ? cursor.valueEnd === recordHeadBytes : !isCleaned;
}

/** Returns the part of the batches that lies before `limit`. */
export function batchesBefore(batches: readonly LogBatch[], limit: number): readonly LogBatch[] {
  return batches
    .filter(({ first }) => first < limit)
    .map((batch) => (batch.next > limit ? shorten(batch, limit) : batch));
}

function shorten(batch: LogBatch, next: number): LogBatch {
  if (batch.kind === 'gap') return { ...batch, next };
  const { origin } = batch;
  const count = next - batch.first;
  const part = { ...batch, next, count, body: sliceRecords(batch.body, 0, count) };
  // `origin` is the batch's range in the log from which it was transferred. It can be cut only if it maps one to one.
  const isOriginWhole = origin !== undefined && origin.next - origin.first === batch.count;
  return isOriginWhole ? { ...part, origin: { ...origin, next: origin.first + count } } : part;
}

/** The batches before the first gap. */
export function leadingRecords(batches: readonly LogBatch[]): readonly RecordBatch[] {
  const records: RecordBatch[] = [];
  for (const batch of batches) {
    if (batch.kind === 'gap') break;
    records.push(batch);
  }
  return records;
}

/**
 * Finds replacements for a corrupt range. Resolves with batches that begin at its start and end within it, or with none
 * if the log was closed.
 */
export type RepairRange = (corrupt: SequenceRange) => Promise<readonly LogBatch[]>;

/** Reads a log, and replaces its corrupt ranges with the batches that `repair` finds. */
export class RepairingReader implements LogReader {
  readonly #reader: LogReader;
  readonly #isCleaned: boolean;
  readonly #repair: RepairRange;
  #buffered: readonly LogBatch[] = [];

  constructor(reader: LogReader, isCleaned: boolean, repair: RepairRange) {
    this.#reader = reader;
    this.#isCleaned = isCleaned;
    this.#repair = repair;
  }

  get position(): number {
    return this.#buffered[0]?.first ?? this.#reader.position;
  }

  async next(maxBytes: number): Promise<readonly LogBatch[]> {
    if (this.#buffered.length === 0) this.#buffered = await this.#reader.next(maxBytes);
    const buffered = this.#buffered;
    const index = buffered.findIndex((batch) => isCorrupt(batch, this.#isCleaned));
    const [corrupt] = buffered;
    // Return the intact batches before the first corrupt one. A repair starts only when that one is at the front.
    if (corrupt === undefined || index !== 0) {
      this.#buffered = index === -1 ? [] : buffered.slice(index);
      return index === -1 ? buffered : buffered.slice(0, index);
    }
    const batches = await this.#repair({ first: corrupt.first, next: corrupt.next });
    // The reader was closed meanwhile.
    if (this.#buffered !== buffered) return [];
    const repairedUpTo = batches.at(-1)?.next ?? corrupt.first;
    invariant(repairedUpTo <= corrupt.next, 'that a repair replaces only damaged records');
    this.#buffered = buffered.slice(1);
    if (repairedUpTo < corrupt.next) {
      this.#buffered = [createCorruptGap({ first: repairedUpTo, next: corrupt.next }), ...this.#buffered];
    }
    return batches;
  }

  close(): void {
    this.#buffered = [];
    this.#reader.close();
  }
}

import { readRetained } from '../../../io/storage/hidden-records.ts';
import { RecordCursor, sliceRecords } from '../../../io/storage/machine/record-cursor.ts';
import { readRecordHead } from '../machine/record-head.ts';
import { SequenceRuns } from '../machine/sequence-runs.ts';
import { findTerm, type Term } from '../machine/term-history.ts';
import type { BatchOrigin, Log, NewBatch, RecordBatch } from '../../../io/storage/log.ts';
import { scanLog } from '../reading/log-scan.ts';
import type { IndexOwner } from '../capacity/index-table.ts';
import { RecentIds } from '../stream-index.ts';

/**
 * Deduplicates a merge on the leader. After a network partition, a returning replica submits its records from `fork`
 * on, the first sequence at which the two logs differ. This class selects those that the stream does not have yet. Both
 * sides can have the same record: from an edge cluster that sent it to both, from a writer that repeated an id, or from
 * an earlier merge.
 *
 * A record is identified by its _origin_, the place where it was first written, and by its sequence there. The origin
 * is one of two things:
 *
 * - Another stream's log, from which the record was copied. `origin.log` identifies that log, and `origin.life` is its
 *   generation, which is never 0.
 * - A term (period of leadership) of this stream, if a writer appended the record directly. `origin.log` is then the id
 *   of the term, and `origin.life` is 0. Such a record has no stored origin until it is merged.
 */
export class StreamMerger {
  readonly fork: number;
  /** The index of the ids that writers have given to the newest records. */
  readonly ids: RecentIds;
  /**
   * Resolves when the log has been scanned from the fork on. Records that are appended meanwhile or later must be
   * passed to `ids` and `addOrigin`.
   */
  readonly ready: Promise<unknown>;
  /** The sequences that the stream already has, by the id of the term or log in which they originated. */
  readonly #runsByOrigin = new Map<string, SequenceRuns>();

  constructor(log: Log, fork: number, indexOwner: IndexOwner) {
    this.fork = fork;
    this.ids = new RecentIds(log, indexOwner);
    this.ready = Promise.all([this.ids.ready, this.#scan(log)]);
  }

  /**
   * Registers the records that were written in this leader's terms, up to the sequence `end`. Call it before each
   * `select`, because a merger serves several merges, and the log grows between them.
   */
  addTerms(terms: readonly Term[], end: number): void {
    for (const [index, { id, first }] of terms.entries()) {
      this.addOrigin({ log: id, life: 0, first, next: terms[index + 1]?.first ?? end });
    }
  }

  addOrigin(origin: BatchOrigin): void {
    const runs = this.#runsByOrigin.get(origin.log) ?? new SequenceRuns();
    this.#runsByOrigin.set(origin.log, runs);
    runs.add(origin);
  }

  /**
   * Returns the new parts of a batch, each with its original identity (`origin`). `terms` is the history of the sender.
   */
  select(batch: RecordBatch, terms: readonly Term[]): readonly NewBatch[] {
    const { origin, timeMs } = batch;
    // Adding this offset to a sequence of the batch gives the record's sequence in its origin.
    const originOffset = origin === undefined ? 0 : origin.first - batch.first;
    const newRuns: { readonly log: string; readonly first: number; next: number }[] = [];
    const cursor = new RecordCursor();
    cursor.open(batch);
    while (cursor.move()) {
      const { sequence } = cursor;
      const originId = origin?.log ?? findTerm(terms, sequence)?.id;
      if (originId === undefined || this.#hasRecord(originId, sequence + originOffset)) continue;
      // Also skip a record whose id the stream already has, but only if it originated in a term of this stream (`life`
      // is 0). The id of a record that was copied from another stream is unique only within that stream.
      if ((origin?.life ?? 0) === 0 && this.#hasId(cursor)) continue;
      const last = newRuns.at(-1);
      if (last?.log === originId && last.next === sequence) last.next += 1;
      else newRuns.push({ log: originId, first: sequence, next: sequence + 1 });
    }
    return newRuns.map(({ log: originId, first, next }) => ({
      body: sliceRecords(batch.body, first - batch.first, next - batch.first),
      count: next - first,
      timeMs,
      origin: { log: originId, life: origin?.life ?? 0, first: first + originOffset, next: next + originOffset },
    }));
  }

  #hasId({ bytes, headersStart, valueStart }: RecordCursor): boolean {
    const id = readRecordHead(bytes, headersStart, valueStart)?.id;
    return id !== undefined && this.ids.find(id) !== undefined;
  }

  #hasRecord(originId: string, sequence: number): boolean {
    return this.#runsByOrigin.get(originId)?.has(sequence) === true;
  }

  async #scan(log: Log): Promise<void> {
    await log.stored();
    // Include the records that a lowered retention hides but still keeps on disk. Otherwise they would be merged again,
    // and appear twice if the retention change is rolled back.
    await scanLog({ end: log.end, read: (from) => readRetained(log, from) }, this.fork, ({ origin }) => {
      if (origin !== undefined) this.addOrigin(origin);
    });
  }
}

import { ClusterError } from '../../../base/errors.ts';
import { Listeners } from '../../../base/listeners.ts';
import { createSerializer } from '../../../base/time/serializer.ts';
import { waitFor } from '../../../base/time/waiting.ts';
import { firstRetainedOf, readRetained } from '../../../io/storage/hidden-records.ts';
import type { Log, LogBatch, LogReader, RecordBatch } from '../../../io/storage/log.ts';
import { findFork, replicasOfTerm, type Term } from '../machine/term-history.ts';
import { repairsLogName } from '../definition.ts';
import { type ReplicationParts, updateBytes } from './replication-context.ts';
import type { CheckedRange, StreamMetadata } from './replication-peer.ts';
import { batchesBefore, createCorruptGap, leadingRecords, RepairingReader, type SequenceRange } from './corruption.ts';

/**
 * A range of corrupt records that was fetched from another replica. The replacements begin at sequence `at` of the log
 * of repairs.
 */
export interface Repair extends SequenceRange {
  readonly at: number;
}

/** Access to the stored row of the stream that is being repaired. */
export interface RepairedStream {
  readonly row: StreamMetadata & { readonly terms: readonly Term[]; readonly repairs?: readonly Repair[] };
  save(change: { readonly repairs: readonly Repair[] }): Promise<void>;
}

/** How long consumers wait at corrupt records for an offline node, which may never return. */
const offlineWaitMsMax = 600_000;
const retryMs = 2000;

/**
 * Replaces corrupt records of one open log with those of other replicas. The replacements go into a second log, and the
 * stream's row maps ranges to them. A repair therefore deletes nothing, the stream keeps running, and two replicas with
 * different corruption can repair each other.
 */
export class Repairs {
  readonly #stream: RepairedStream;
  readonly #log: Log;
  readonly #parts: ReplicationParts;
  readonly #serialize = createSerializer();
  #repairsLog: Log | undefined;
  /** The most recently reported range that no replica could repair, with the function that clears its warning. */
  #unrepairedWarning: { readonly first: number; readonly clear: () => void } | undefined;
  #isClosed = false;
  readonly #closing = new Listeners<undefined>();
  /** When consumers stop waiting for offline nodes. A successful repair resets it. */
  #waitsUntilMs: number | undefined;

  constructor(stream: RepairedStream, log: Log, parts: ReplicationParts) {
    this.#stream = stream;
    this.#log = log;
    this.#parts = parts;
  }

  /**
   * Reads the stream, and repairs corrupt records on the way. A gap remains where no responding replica has the
   * records.
   */
  read(from: number): LogReader {
    return this.#withRepairs(this.#log.read(from), (corrupt) => this.#fetch(corrupt));
  }

  /**
   * Like `read`, but includes hidden records: those that a lowered retention has discarded, and that stay on disk for a
   * grace period. Replicas exchange those too, because any replica may be the leader after a rollback. A read rejects
   * instead of returning a gap if the node `required` has not responded.
   */
  readKept(from: number, required?: string): LogReader {
    return this.#withRepairs(readRetained(this.#log, from), (corrupt) => this.#fetch(corrupt, required));
  }

  /**
   * Like `read`, but waits at corrupt records while a node that may have them is offline, for at most
   * `offlineWaitMsMax`.
   */
  readPatiently(from: number): LogReader {
    const { clock } = this.#parts;
    return this.#withRepairs(this.#log.read(from), async (corrupt) => {
      for (;;) {
        const areAllReplicasOnline = !this.#isReplicaOffline(corrupt);
        const batches = await this.#fetch(corrupt);
        if (batches[0]?.kind !== 'gap' || areAllReplicasOnline) return batches;
        if (clock.now() >= (this.#waitsUntilMs ??= clock.now() + offlineWaitMsMax)) return batches;
        await waitFor(clock, retryMs, (done) => this.#closing.add(done));
      }
    });
  }

  /**
   * Resolves with the first batches of a range, including hidden records and stored repairs. It calls no other node.
   */
  async readOwn({ first, next }: SequenceRange): Promise<readonly LogBatch[]> {
    const limit = Math.min(next, this.#log.end);
    if (first >= limit) return [];
    const reader = this.#withRepairs(readRetained(this.#log, first), (corrupt) =>
      Promise.resolve([createCorruptGap(corrupt)]),
    );
    try {
      return batchesBefore(await reader.next(updateBytes), limit);
    } finally {
      reader.close();
    }
  }

  /** Reads and repairs about `bytesMax` from the beginning of a range. See `readKept` for `required`. */
  async check({ first, next }: SequenceRange, bytesMax: number, required?: string): Promise<CheckedRange> {
    const limit = Math.min(next, this.#log.end);
    const damaged: SequenceRange[] = [];
    const reader = this.readKept(first, required);
    try {
      for (let bytes = 0; reader.position < limit && bytes < bytesMax;) {
        const batches = await reader.next(Math.min(bytesMax, updateBytes));
        if (batches.length === 0) throw this.#closedError();
        for (const batch of batches) {
          if (batch.kind === 'records') bytes += batch.body.length;
          else if (batch.reason === 'damaged') damaged.push({ first: batch.first, next: batch.next });
        }
      }
      return { next: reader.position, damaged };
    } finally {
      reader.close();
    }
  }

  /** Deletes the repairs of records that the stream no longer retains. */
  async trim(): Promise<void> {
    const first = firstRetainedOf(this.#log);
    if (this.#unrepairedWarning !== undefined && this.#unrepairedWarning.first < first) this.#unrepairedWarning.clear();
    if (this.#repairs.every(({ next }) => next > first)) return;
    await this.#withLog(async (log) => {
      await this.#stream.save({ repairs: this.#repairs.filter(({ next }) => next > first) });
      log.trim(this.#repairs[0]?.at ?? log.end);
    });
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#closing.tell(undefined);
    this.#unrepairedWarning?.clear();
    await this.#serialize(async () => this.#repairsLog?.close());
  }

  /**
   * Whether a node that may have the range is offline: a replica in its term, or in any later one. A *term* is a period
   * with one leader and the same followers.
   */
  #isReplicaOffline({ first }: SequenceRange): boolean {
    const { self, dataNodes } = this.#parts;
    const { terms } = this.#stream.row;
    const firstTermIndex = Math.max(
      0,
      terms.findLastIndex((term) => term.first <= first),
    );
    const present = new Set([self, ...dataNodes().map(({ name }) => name)]);
    return terms.slice(firstTermIndex).some((term) => replicasOfTerm(term).some((node) => !present.has(node)));
  }

  /** All repairs, in the order in which they were stored. */
  get #repairs(): readonly Repair[] {
    return this.#stream.row.repairs ?? [];
  }

  #withRepairs(reader: LogReader, findElsewhere: (corrupt: SequenceRange) => Promise<readonly LogBatch[]>): LogReader {
    // Such a stream removes single records itself, which must not be mistaken for corruption.
    const isCleaned = this.#stream.row.definition.retention?.eventsPerTopic !== undefined;
    return new RepairingReader(reader, isCleaned, async ({ first, next }) => {
      const stored = await this.#readStored({ first, next });
      if (stored.length > 0 || this.#isClosed) return stored;
      // Fetch only up to the next range that already has a repair.
      const later = this.#repairs.filter((repair) => repair.first > first);
      return findElsewhere({ first, next: later.reduce((min, repair) => Math.min(min, repair.first), next) });
    });
  }

  /**
   * Reads stored replacements. The result is empty if the first record has no repair, or if the repair is corrupt too.
   */
  async #readStored({ first, next }: SequenceRange): Promise<readonly RecordBatch[]> {
    const find = (): Repair | undefined => this.#repairs.findLast((one) => one.first <= first && first < one.next);
    if (find() === undefined) return [];
    const stored = await this.#withLog(async (log) => {
      const repair = find();
      if (repair === undefined) return [];
      // The difference between a record's sequence in the stream and in the log of repairs.
      const offset = repair.first - repair.at;
      const reader = log.read(first - offset);
      try {
        const batches = batchesBefore(await reader.next(updateBytes), Math.min(next, repair.next) - offset);
        return leadingRecords(batches).map((batch) => shiftBatch(batch, offset));
      } finally {
        reader.close();
      }
    });
    return stored ?? [];
  }

  async #fetch(corrupt: SequenceRange, required?: string): Promise<readonly LogBatch[]> {
    const nodes = this.#parts.dataNodes();
    const results = await Promise.allSettled(nodes.map(({ name }) => this.#fetchFrom(name, corrupt)));
    // A node that does not respond is tried again by the next reader, and by the background check.
    const responses = results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
    if (this.#isClosed) return [];
    const records = responses.map(leadingRecords).find((batches) => batches.length > 0);
    if (records !== undefined) return (await this.#withLog((log) => this.#store(log, corrupt.first, records))) ?? [];
    const requiredResult = results[nodes.findIndex(({ name }) => name === required)];
    if (requiredResult?.status === 'rejected') throw requiredResult.reason;
    // No replica has the first record. Report the range only up to the earliest end of their gaps, because that replica
    // may have the records after it.
    const lost = {
      first: corrupt.first,
      next: Math.min(corrupt.next, ...responses.map(([gap]) => gap?.next ?? Infinity)),
    };
    this.#warnUnrepaired(lost);
    return [createCorruptGap(lost)];
  }

  async #fetchFrom(node: string, corrupt: SequenceRange): Promise<readonly LogBatch[]> {
    const { stream, id } = this.#stream.row;
    const { history, batches } = await this.#parts.peer(node).read({ stream, id, ...corrupt });
    // The *fork* is the first sequence at which the two logs differ. From there on, their records are not the same.
    const fork = findFork({ terms: this.#stream.row.terms, next: this.#log.next }, history);
    return batchesBefore(batches, Math.min(fork, corrupt.next));
  }

  async #store(log: Log, first: number, batches: readonly RecordBatch[]): Promise<readonly RecordBatch[]> {
    const at = log.next;
    for (const batch of batches) log.appendBatch(batch);
    const next = first + log.next - at;
    await log.stored();
    await this.#stream.save({ repairs: [...this.#repairs, { first, next, at }] });
    if (this.#unrepairedWarning?.first === first) this.#unrepairedWarning.clear();
    this.#waitsUntilMs = undefined;
    const fields = { stream: this.#stream.row.stream, from: first, records: next - first };
    this.#parts.logger.warn('corrupt records of a stream were repaired from another node: check the disks', fields);
    return batches;
  }

  #warnUnrepaired({ first, next }: SequenceRange): void {
    const { concerns, self } = this.#parts;
    const clear = concerns.raise({
      kind: 'lost',
      subject: `records of stream ${this.#stream.row.stream}`,
      message: `Records ${first} to ${next - 1} are damaged on node ${self}, and no node that answers has them.`,
      remedy:
        'Start the nodes that kept this stream earlier, and check the disks. Consumers wait up to ten minutes for them.',
    });
    this.#unrepairedWarning = { first, clear };
  }

  /** Runs `use` with exclusive access to the log of repairs. Resolves with `undefined` after `close`. */
  #withLog<T>(use: (log: Log) => Promise<T>): Promise<T | undefined> {
    return this.#serialize(async () => {
      if (this.#isClosed) return undefined;
      // Record in the row that this log exists before creating it, so that it is deleted with the stream.
      if (this.#stream.row.repairs === undefined) await this.#stream.save({ repairs: [] });
      const log = (this.#repairsLog ??= await this.#parts.logs.open(repairsLogName(this.#stream.row.stream)));
      // If this log has lost its end, drop the repairs that point there. New repairs will reuse those sequences.
      const repairs = this.#repairs.filter(({ first, next, at }) => at + next - first <= log.end);
      if (repairs.length < this.#repairs.length) await this.#stream.save({ repairs });
      return use(log);
    });
  }

  #closedError(): ClusterError {
    return new ClusterError('unavailable', `stream ${this.#stream.row.stream} was closed on node ${this.#parts.self}`);
  }
}

function shiftBatch(batch: RecordBatch, shift: number): RecordBatch {
  return { ...batch, first: batch.first + shift, next: batch.next + shift };
}

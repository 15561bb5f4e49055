import { ByteReader, ByteWriter } from '../../base/bytes.js';
import { ClusterError } from '../../base/errors.js';
import { sliceRecords } from '../../io/storage/machine/record-cursor.js';
import type { BatchOrigin, GapBatch, Log, NewBatch, RecordBatch } from '../../io/storage/log.js';
import type { StateTable } from '../../io/storage/state-store.js';
import { scanLog } from './reading/log-scan.js';
import type { StreamLeader } from './stream-leader.js';
import type { Transfer } from './stream-host.js';

/** How far the records of an *origin*, the log of another stream, have been copied into this stream. */
export interface OriginPosition {
  /** The first sequence of the origin that this stream does not have yet. */
  readonly next: number;
  /**
   * The end of this stream's own log when `next` was current. The origin's records before `next` are all stored below
   * this sequence, so a search for newer ones can start here.
   */
  readonly localSequence: number;
}

/**
 * Key of the *checkpoint* in the table of positions. It is not a valid origin id. The checkpoint says that every origin
 * with a record before a certain local sequence has a row in the table, so a search for other origins can start there.
 *
 * It is stored in the format of an `OriginPosition`, with that sequence in `localSequence`. Its `next` is not a sequence, but
 * holds `#checkpointMark`.
 */
const checkpointKey = '$listed';
/** Number of records after which the checkpoint row is rewritten. */
const checkpointStep = 1000;

/**
 * Tracks which records of other logs a stream has, so that a repeated transfer stores no duplicates. A stream with
 * `sources` collects other streams, such as those of edges, and a _transfer_ is one chunk of their records. An _origin_
 * is the log of such a source, or one generation of it (the records appended while it was open once). `HostedStream`
 * uses this class on the leader of the collecting stream.
 *
 * The log is the source of truth, because each transferred batch carries its origin and its sequences there. The table
 * only has a saved position for each origin, which is never ahead of the log. After a crash, the true position is
 * recovered by scanning the log from the saved one.
 */
export class Origins {
  readonly #leader: StreamLeader;
  readonly #log: Log;
  readonly #table: StateTable;
  /** The positions that have been loaded, by origin. */
  readonly #positions = new Map<string, OriginPosition>();
  /**
   * After a network partition, the records that the other side has stored are merged into this log. This has, for each
   * origin, its sequence after the last record that arrived in that way.
   */
  readonly #mergedNext = new Map<string, number>();
  readonly #loading = new Map<string, Promise<void>>();
  /**
   * The origins that have records but no row, each with a local sequence at or before its first record. Complete once
   * `#scanForOrigins` has run.
   */
  readonly #originsWithoutRow = new Map<string, number>();
  /**
   * The local sequence of the checkpoint (see `checkpointKey`), if there is a valid one. Without it, each new origin
   * would need a scan of the whole log, and every restart of an edge creates a new origin.
   */
  #checkpointAt: number | undefined;
  /**
   * The value that marks a checkpoint as valid. It is derived from the last corruption of the state store. A corruption
   * may have destroyed rows that the checkpoint promises, so a checkpoint from before it no longer matches.
   */
  readonly #checkpointMark: number;
  #originScan: Promise<void> | undefined;
  #hasScannedOrigins = false;

  /**
   * `corruptionId` identifies the last corruption of the state store. Any row that was written before it may be
   * missing.
   */
  constructor(leader: StreamLeader, table: StateTable, corruptionId: number | undefined) {
    this.#leader = leader;
    this.#log = leader.log;
    this.#table = table;
    this.#checkpointMark = 1 + (corruptionId ?? 0);
    // Drop the rows that are ahead of the log, which has lost its end. Those positions must be recovered from the
    // records.
    const ahead = Array.from(table.entries()).filter(
      ([, bytes]) => bytesToPosition(bytes).localSequence > leader.log.next,
    );
    if (ahead.length > 0) table.delete(checkpointKey);
    for (const [origin] of ahead) table.delete(origin);
    const checkpoint = table.has(checkpointKey) ? bytesToPosition(table.get(checkpointKey)) : undefined;
    if (checkpoint?.next === this.#checkpointMark) this.#checkpointAt = checkpoint.localSequence;
  }

  /**
   * Discards the cached position of an origin after a failed append, so that it is recovered from what was actually
   * stored.
   */
  invalidate(origin: string): void {
    this.#positions.delete(origin);
    this.#mergedNext.delete(origin);
  }

  /** Returns the first sequence of an origin that this stream does not have yet; 1 for a new origin. */
  async next(origin: string): Promise<number> {
    if (!this.#positions.has(origin)) {
      const loading = this.#loading.get(origin) ?? this.#load(origin).finally(() => this.#loading.delete(origin));
      this.#loading.set(origin, loading);
      await loading;
    }
    return this.#nextOf(origin);
  }

  /**
   * Notes that records of an origin have arrived through the merge after a network partition, and not through a
   * transfer.
   */
  merged({ log: originId, next }: BatchOrigin): void {
    this.#noteIfWithoutRow(originId, this.#checkpointAt ?? 1);
    this.#mergedNext.set(originId, Math.max(next, this.#mergedNext.get(originId) ?? 1));
  }

  #nextOf(origin: string): number {
    return Math.max(this.#positions.get(origin)?.next ?? 1, this.#mergedNext.get(origin) ?? 1);
  }

  /**
   * Appends the new records of a transfer, and returns the position after it. `onGap` is called for records that the
   * origin has lost. The caller must wait until the log has stored them before it calls `save`, because a stored
   * position that is ahead of the log would lose records.
   */
  async append(transfer: Transfer, onGap: (gap: GapBatch) => void): Promise<OriginPosition> {
    await this.next(transfer.log);
    // Read the position again, because another transfer of the same log may have come first.
    let next = this.#nextOf(transfer.log);
    // The negated form also rejects a `from` that is not a number.
    if (!(transfer.from <= next)) {
      throw new ClusterError(
        'conflict',
        `records ${next} to ${transfer.from} of the log are missing before this transfer`,
      );
    }
    this.#noteIfWithoutRow(transfer.log, this.#log.end);
    for (const batch of transfer.batches) {
      if (batch.next <= next) continue;
      this.#leader.checkCapacity();
      if (batch.kind === 'gap') onGap(batch);
      else this.#leader.writeBatch(toNewBatch(transfer.log, batch, next));
      next = batch.next;
    }
    next = Math.max(next, transfer.next);
    const position = { next, localSequence: this.#log.next };
    this.#positions.set(transfer.log, position);
    return position;
  }

  /** Stores a position that `append` has returned, once the log has stored its records. */
  save(origin: string, position: OriginPosition): void {
    this.#table.put(origin, positionToBytes(position));
    this.#originsWithoutRow.delete(origin);
    const { localSequence } = position;
    // Every `checkpointStep` records, give each remaining origin a row, and then advance the checkpoint. Such a row has
    // `next: 1`, and only says where `#load` must start scanning for the true position.
    if (!this.#hasScannedOrigins || localSequence < (this.#checkpointAt ?? 1) + checkpointStep) return;
    for (const [other, from] of this.#originsWithoutRow) {
      this.#table.put(other, positionToBytes({ next: 1, localSequence: from }));
    }
    this.#originsWithoutRow.clear();
    this.#table.put(checkpointKey, positionToBytes({ next: this.#checkpointMark, localSequence }));
    this.#checkpointAt = localSequence;
  }

  /** Notes that an origin without a row may have records from the local sequence `from` on. */
  #noteIfWithoutRow(origin: string, from: number): void {
    if (!this.#table.has(origin)) {
      this.#originsWithoutRow.set(origin, Math.min(from, this.#originsWithoutRow.get(origin) ?? from));
    }
  }

  /** Scans the log for origins without a row, once after each opening. */
  async #scanForOrigins(): Promise<void> {
    if (this.#hasScannedOrigins) return;
    const from = Math.max(this.#log.first, this.#checkpointAt ?? 1);
    this.#originScan ??= scanLog(this.#log, from, ({ origin, first }) => {
      if (origin !== undefined) this.#noteIfWithoutRow(origin.log, first);
    }).finally(() => {
      this.#originScan = undefined;
    });
    await this.#originScan;
    this.#hasScannedOrigins = true;
  }

  async #load(origin: string): Promise<void> {
    // Records that are still being written count too.
    await this.#log.stored();
    // An origin without a row needs the scan, to find out whether it has records here. For one with a row, scan only if
    // there is a checkpoint, which makes it cheap. The checkpoint can advance only after a scan, and that keeps the
    // next one short.
    if (!this.#table.has(origin) || this.#checkpointAt !== undefined) await this.#scanForOrigins();
    const initialPosition = { next: 1, localSequence: this.#originsWithoutRow.get(origin) ?? this.#log.end };
    const stored = this.#table.has(origin) ? bytesToPosition(this.#table.get(origin)) : initialPosition;
    let { next } = stored;
    await scanLog(this.#log, Math.max(this.#log.first, stored.localSequence), (batch) => {
      if (batch.origin?.log === origin) next = Math.max(next, batch.origin.next);
    });
    this.#positions.set(origin, { next, localSequence: this.#log.end });
  }
}

/** Converts a transferred batch for appending: adds its origin, and drops the records that this stream already has. */
function toNewBatch(originId: string, batch: RecordBatch, next: number): NewBatch {
  const { life, timeMs } = batch;
  const duplicateCount = Math.max(0, next - batch.first);
  const count = batch.count - duplicateCount;
  if (count <= 0) throw new ClusterError('invalid-value', `a transfer ends at ${batch.next} and has fewer records`);
  const origin = { log: originId, life, first: batch.first + duplicateCount, next: batch.next };
  const body = duplicateCount === 0 ? batch.body : sliceRecords(batch.body, duplicateCount, batch.count);
  return { body, count, timeMs, origin };
}

function positionToBytes({ next, localSequence: seenAt }: OriginPosition): Uint8Array {
  const writer = new ByteWriter(16);
  writer.varint(next);
  writer.varint(seenAt);
  return writer.view();
}

function bytesToPosition(bytes: Uint8Array | undefined): OriginPosition {
  if (bytes === undefined) return { next: 1, localSequence: 1 };
  const reader = new ByteReader(bytes);
  return { next: reader.varint(), localSequence: reader.varint() };
}

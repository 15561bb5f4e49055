import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { ClusterError } from '../../base/errors.ts';
import { sliceRecords } from '../../io/storage/machine/record-cursor.ts';
import type { BatchOrigin, GapBatch, Log, NewBatch, RecordBatch } from '../../io/storage/log.ts';
import type { StateTable } from '../../io/storage/state-store.ts';
import { hasLostMarker } from './lost-marker.ts';
import { OriginProgress } from './machine/origin-progress.ts';
import type { SequenceRun } from './machine/sequence-runs.ts';
import { isCorrupt } from './replication/corruption.ts';
import { scanLog } from './reading/log-scan.ts';
import type { StreamLeader } from './stream-leader.ts';
import type { Transfer } from './stream-host.ts';

/** How far the records of an *origin*, the log of another stream, have been copied into this stream. */
export interface OriginPosition {
  /** The first sequence of the origin that this stream does not have yet. */
  readonly next: number;
  /**
   * The end of this stream's own log when `next` was current. The origin's records from `next` on are all stored from
   * this sequence on, so a search for them can start here. If some of them follow a hole, it is the start of that hole.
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
 *
 * That scan can meet a _hole_: a power failure may persist the later parts of a write without the earlier ones. The log
 * keeps the records after it, because corruption of a confirmed write looks the same. So the position stays before the
 * hole, the source sends again from there, and the records that the stream already has are skipped.
 */
export class Origins {
  readonly #leader: StreamLeader;
  readonly #log: Log;
  readonly #table: StateTable;
  /**
   * The records that the stream has, by origin. An origin that is not in `#loaded` has only those that were merged into
   * this log after a network partition.
   */
  readonly #progress = new Map<string, OriginProgress>();
  readonly #loaded = new Set<string>();
  /** The local sequence of the first marker for a hole that a merge has brought since the stream was opened. */
  #mergedHoleAt: number | undefined;
  readonly #loading = new Map<string, Promise<void>>();
  /**
   * The origins that have records but no row, each with a local sequence at or before its first record, even if that
   * is in a hole. Complete once `#scanForOrigins` has run.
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
    this.#loaded.delete(origin);
    this.#progress.delete(origin);
  }

  /** Returns the first sequence of an origin that this stream does not have yet; 1 for a new origin. */
  async next(origin: string): Promise<number> {
    if (!this.#loaded.has(origin)) {
      const loading = this.#loading.get(origin) ?? this.#load(origin).finally(() => this.#loading.delete(origin));
      this.#loading.set(origin, loading);
      await loading;
    }
    return this.#progressOf(origin).next;
  }

  /**
   * Notes that records of an origin have arrived through the merge after a network partition, and not through a
   * transfer.
   */
  merged(origin: BatchOrigin): void {
    this.#noteIfWithoutRow(origin.log, this.#checkpointAt ?? 1);
    this.#progressOf(origin.log).add(origin, this.#mergedHoleAt);
  }

  /** Notes that a merge has met a hole in the other log, and has appended a marker for it at `localSequence`. */
  mergedHole(localSequence: number): void {
    this.#mergedHoleAt ??= localSequence;
  }

  #progressOf(origin: string): OriginProgress {
    const progress = this.#progress.get(origin) ?? new OriginProgress();
    this.#progress.set(origin, progress);
    return progress;
  }

  /**
   * Appends the new records of a transfer, and returns the position after it. `onGap` is called for records that the
   * origin has lost. The caller must wait until the log has stored them before it calls `save`, because a stored
   * position that is ahead of the log would lose records.
   */
  async append(transfer: Transfer, onGap: (gap: GapBatch) => void): Promise<OriginPosition> {
    await this.next(transfer.log);
    // Read the position again, because another transfer of the same log may have come first.
    const progress = this.#progressOf(transfer.log);
    const { next } = progress;
    // The negated form also rejects a `from` that is not a number.
    if (!(transfer.from <= next)) {
      throw new ClusterError(
        'conflict',
        `records ${next} to ${transfer.from} of the log are missing before this transfer`,
      );
    }
    this.#noteIfWithoutRow(transfer.log, this.#log.end);
    for (const batch of transfer.batches) {
      for (const missing of progress.listMissing(batch)) {
        this.#leader.checkCapacity();
        if (batch.kind === 'gap') onGap({ ...batch, ...missing });
        else this.#leader.writeBatch(toNewBatch(transfer.log, batch, missing));
      }
      progress.advance(batch.next);
    }
    progress.advance(transfer.next);
    return { next: progress.next, localSequence: progress.holeAt ?? this.#log.next };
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
    this.#originScan ??= this.#scan(this.#log, from, (origin, first, holeAt) => {
      this.#noteIfWithoutRow(origin.log, holeAt ?? first);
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
    let recovered = await this.#recover(this.#log, origin, stored);
    // An offline replica may have the records of the hole. If the source sent them again, a later repair would
    // duplicate them.
    const { replicated } = this.#leader;
    if (recovered.holeAt !== undefined && replicated !== undefined) {
      recovered = await this.#recover(replicated.repairAwaitingLog, origin, stored);
    }
    this.#progressOf(origin).addAll(recovered);
    this.#loaded.add(origin);
  }

  async #recover(log: Pick<Log, 'read'>, originId: string, stored: OriginPosition): Promise<OriginProgress> {
    const progress = new OriginProgress();
    progress.advance(stored.next);
    await this.#scan(log, Math.max(this.#log.first, stored.localSequence), (origin, _first, holeAt) => {
      if (origin.log === originId) progress.add(origin, holeAt);
    });
    return progress;
  }

  /** Visits the copied batches from `from` on, each with its local sequence and that of the first hole before it. */
  #scan(
    log: Pick<Log, 'read'>,
    from: number,
    visit: (origin: BatchOrigin, first: number, holeAt: number | undefined) => void,
  ): Promise<void> {
    const { id, end } = this.#log;
    const isCleaned = this.#leader.newestPerTopic !== undefined;
    let holeAt: number | undefined;
    const onRecords = (batch: RecordBatch): void => {
      if (batch.origin !== undefined) visit(batch.origin, batch.first, holeAt);
      if (holeAt === undefined && (isCorrupt(batch, isCleaned) || hasLostMarker(batch, id))) holeAt = batch.first;
    };
    return scanLog({ end, read: (start) => log.read(start) }, from, onRecords, (gap) => {
      if (gap.reason === 'damaged') holeAt ??= gap.first;
    });
  }
}

/** Converts the part `missing` of a transferred batch for appending, and adds its origin. */
function toNewBatch(originId: string, batch: RecordBatch, missing: SequenceRun): NewBatch {
  const { life, timeMs } = batch;
  const from = missing.first - batch.first;
  const to = missing.next < batch.next ? Math.min(batch.count, missing.next - batch.first) : batch.count;
  const count = to - from;
  if (count <= 0) throw new ClusterError('invalid-value', `a transfer ends at ${batch.next} and has fewer records`);
  const body = count === batch.count ? batch.body : sliceRecords(batch.body, from, to);
  return { body, count, timeMs, origin: { log: originId, life, ...missing } };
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

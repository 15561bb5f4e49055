import { invariant, must } from '../../../base/assert.ts';
import { ClusterError, type ErrorCode } from '../../../base/errors.ts';
import { timestampSkewMsMax } from '../../../base/time/clock-check.ts';
import type { Durability, LogRecord, NewBatch } from '../log.ts';
import { batchHeaderBytes, type Checksum } from './layout.ts';
import { PendingBatch } from './pending-batch.ts';
import { recordBytesUpperBound } from './record-writer.ts';
import { SyncPlan } from './sync-plan.ts';
import type { TargetPool } from './target-pool.ts';
import { WriterSegment } from './writer-segment.ts';

/**
 * The I/O that a `LogWriter` requests from its driver, and its notifications. The driver reports results through
 * `wrote`, `writeFailed`, `synced` and `syncFailed`, never synchronously.
 */
export interface WriterEffects {
  /**
   * Writes the parts at offset `at` of the segment's file. The first write to a new segment starts with its header and
   * creates the file.
   */
  write(segment: WriterSegment, at: number, parts: readonly Uint8Array[]): void;
  /** Makes the writes to the segment durable, including the directory entry of a new file. */
  sync(segment: WriterSegment): void;
  /** Releases a segment that the writer will not use again. Called once per segment. */
  release(segment: WriterSegment): void;
  /** Reports that `storedNext`, `writtenNext` or `syncedNext` may have advanced. */
  advanced(): void;
  /** Reports that the records from this sequence on, `count` in all, could not be stored and were dropped. */
  dropped(from: number, code: DiskErrorCode, count: number): void;
  /**
   * Reports that the sync failed for records that were already acknowledged with the durability `written` or
   * `interval`. They may not survive a power failure.
   */
  durabilityLost(from: number, next: number): void;
}

/** The reason why a write or sync failed. */
export type DiskErrorCode = Extract<ErrorCode, 'disk-full' | 'disk-failed'>;

/** Initial state of a writer: the result of recovery, and the log's options. */
export interface WriterStart {
  readonly id: string;
  readonly next: number;
  /** A new generation, which no record of this log has. */
  readonly generation: number;
  readonly term: number;
  readonly timeMs: number;
  /** The segment to append to. If undefined, the first write creates one. */
  readonly segment: WriterSegment | undefined;
  readonly durability: Durability;
  readonly segmentBytes: number;
  /** Maximum number of bytes that may be queued for the disk. */
  readonly waitingBytesMax: number;
}

/**
 * The write path of one log, as a state machine without I/O. `SegmentLog` drives it. It decides what is written and
 * synced, to which segment (file), and when a record counts as stored, which means that it has the log's durability.
 *
 * Records of one event loop turn form batches, which move from open to queued, writing, written, and finally stored,
 * when their buffers are released. At most one write and one sync are in flight. Records that arrive meanwhile join the
 * next ones (group commit).
 *
 * After an I/O error, the writer waits for the operations in flight and abandons the segment. It rewrites the unstored
 * batches to a new segment with a higher generation number, which supersedes them in the old one. That segment is a
 * draft: it has a temporary name until it is synced. If the disk is full or the rewrite fails too, the batches are
 * dropped, and appends are refused until `retry`.
 *
 * Invariants:
 * - `storedNext` never exceeds `next`, and only `restart` moves it back.
 * - A batch stays in memory until it is stored or dropped.
 * - The first records of a generation count as stored only once they are synced.
 */
export class LogWriter {
  readonly #options: WriterStart;
  readonly #pool: TargetPool;
  readonly #checksum: Checksum;
  /** Tracks which segments have unsynced writes, and the sync that is in flight. */
  readonly #syncs: SyncPlan;
  /**
   * Complete batches that are not stored yet, oldest first. The first `#writtenCount` have been written, and the next
   * `#writingCount` are being written.
   */
  readonly #queue: PendingBatch[] = [];
  #writtenCount = 0;
  #writingCount = 0;
  /** The batch that new records are added to. It is not in `#queue` yet. */
  #currentBatch: PendingBatch | undefined;
  /** Buffer size for the next batch, adapted to the recent volume. */
  #batchBufferBytes = 1024;
  /**
   * The write of records that nobody waits for can be deferred, so that many of them share one write. Batches from this
   * sequence on are not written until `flush` is called, even if the disk is idle. `Infinity` if nothing is deferred.
   */
  #deferredFrom = Infinity;
  #segment: WriterSegment | undefined;
  /** A segment that `endSegment` has ended early. It is treated as full. */
  #segmentEndedEarly: WriterSegment | undefined;
  /** `requestSync` has requested a sync of all records before this sequence. */
  #syncRequestedNext = 0;
  /** True if the pending sync has already waited once for a write in flight. */
  #hasSyncWaitedForWrite = false;
  #generation: number;
  /** First sequence of the current generation, or 0 if the generation is already durable. */
  #generationFirst: number;
  #term: number;
  #timeMs: number;
  /**
   * Set when the wall clock has jumped back: the time before the jump, and the segment that was current.
   *
   * Retention takes the creation time of a segment as the time of the newest record before it. The next segment
   * therefore gets the time before the jump. If it got the new time, and that time is the wrong one, the earlier
   * records would look older than they are and expire early.
   */
  #beforeClockJump: { readonly timeMs: number; readonly segment: WriterSegment | undefined } | undefined;
  #next: number;
  #writtenNext: number;
  #storedNext: number;
  /** Total size of the batches in `#queue`. */
  #waitingBytes = 0;
  /** An I/O error that `#recover` has not handled yet. No new write starts while it is set. */
  #pendingError: DiskErrorCode | undefined;
  /**
   * True if the next segment supersedes records that may be in a file but were not stored. It is then created as a
   * draft.
   */
  #isNextSegmentDraft = false;
  /** Number of recoveries since the last successful sync. */
  #failures = 0;
  #refusal: DiskErrorCode | undefined;

  constructor(start: WriterStart, pool: TargetPool, checksum: Checksum) {
    this.#options = start;
    this.#pool = pool;
    this.#checksum = checksum;
    this.#syncs = new SyncPlan(start.next);
    this.#segment = start.segment;
    this.#generation = start.generation;
    this.#generationFirst = start.next;
    this.#term = start.term;
    this.#timeMs = start.timeMs;
    this.#next = start.next;
    this.#writtenNext = start.next;
    this.#storedNext = start.next;
  }

  /** The sequence that the next record gets. */
  get next(): number {
    return this.#next;
  }

  get life(): number {
    return this.#generation;
  }

  get term(): number {
    return this.#term;
  }

  /** Time of the newest batch. */
  get timeMs(): number {
    return Math.max(this.#timeMs, this.#beforeClockJump?.timeMs ?? 0);
  }

  /** The segment that is being written. `undefined` before the first write and after an error. */
  get segment(): WriterSegment | undefined {
    return this.#segment;
  }

  /** All records before this sequence survive a crash of the process. */
  get writtenNext(): number {
    // A draft has no effect until it is synced and renamed, so only synced records count until then.
    return this.#segment?.isDraft === true ? this.#syncs.syncedNext : this.#writtenNext;
  }

  /** All records before this sequence survive a power failure. */
  get syncedNext(): number {
    return this.#syncs.syncedNext;
  }

  /** All records before this sequence are stored with the log's durability. */
  get storedNext(): number {
    return this.#storedNext;
  }

  /** True if no record is pending and no write or sync is in flight. */
  get isIdle(): boolean {
    return (
      this.#currentBatch === undefined && this.#queue.length === 0 && this.#writingCount === 0 && !this.#syncs.isRunning
    );
  }

  /** The error with which appends are currently refused, if any. */
  get refusal(): DiskErrorCode | undefined {
    return this.#refusal;
  }

  /** True when `append` would throw `overloaded`. */
  get isOverloaded(): boolean {
    return this.#waitingBytes >= this.#options.waitingBytesMax;
  }

  /** True while writes are deferred. */
  get isHolding(): boolean {
    return this.#deferredFrom !== Infinity;
  }

  /** Whether further records may be deferred. False once enough bytes are queued to justify a write. */
  get mayHold(): boolean {
    return this.#waitingBytes < deferredBytesMax;
  }

  /**
   * Defers the write of all records from the next one on, until the driver calls `flush`. That may be many event loop
   * turns later.
   */
  deferWrites(): void {
    this.#deferredFrom = Math.min(this.#deferredFrom, this.#next);
  }

  /** Returns the first unstored record that was appended at `wallMs` or later, or `next` if there is none. */
  findUnstoredByTime(wallMs: number): number {
    const first = this.#queue.find(({ timeMs }) => timeMs >= wallMs)?.first;
    return (
      first ??
      this.#next -
        (this.#currentBatch !== undefined && this.#currentBatch.timeMs >= wallMs ? this.#currentBatch.count : 0)
    );
  }

  /**
   * Appends one record, and returns its sequence. Throws if it is too large, or the writer is overloaded or refuses
   * appends.
   */
  append(record: LogRecord, wallMs: number, out: WriterEffects): number {
    const bytes = recordBytesUpperBound(record);
    // While writes are deferred, a batch can stay open for many turns. Start a new one when the time advances, because
    // a search by time compares only the timestamps of batches, not those of their records.
    if (this.#currentBatch !== undefined && this.#currentBatch.timeMs < wallMs) this.#closeBatch();
    let batch = this.#currentBatch;
    if (batch === undefined || !batch.fits(bytes)) batch = this.#openBatch(bytes, wallMs, out);
    batch.add(record, Math.max(wallMs, batch.timeMs));
    const sequence = this.#next;
    this.#next = sequence + 1;
    return sequence;
  }

  /** Appends a batch of already encoded records, and returns the sequence of the first one. */
  appendBatch(batch: NewBatch, wallMs: number, out: WriterEffects): number {
    this.#checkAcceptsRecords();
    const term = batch.term ?? this.#term;
    if (term < this.#term) throw new ClusterError('invalid-value', `term ${term} is lower than ${this.#term}`);
    this.#closeBatch();
    this.#term = term;
    this.#setTime(wallMs);
    const sequence = this.#next;
    this.#enqueue(PendingBatch.copy(batch, batch.timeMs ?? this.#timeMs, term));
    this.#next = sequence + batch.count;
    this.#write(out);
    return sequence;
  }

  /** Makes the next write start a new segment, unless the current one has no records. */
  endSegment(): void {
    if (this.#segment !== undefined && this.#segment.first < this.#writtenNext) this.#segmentEndedEarly = this.#segment;
  }

  /** Closes the open batch, and writes everything that was appended, including deferred records. */
  flush(out: WriterEffects): void {
    this.#deferredFrom = Infinity;
    this.#closeBatch();
    this.#write(out);
  }

  /** Syncs everything that was appended so far, whatever the log's durability. */
  requestSync(out: WriterEffects): void {
    this.#syncRequestedNext = this.#next;
    this.#sync(out);
  }

  /**
   * Accepts records again after some were dropped. They go to a new segment, so nothing depends on the file that
   * failed.
   */
  retry(): void {
    this.#refusal = undefined;
  }

  /** Continues in a new segment after a truncation. Its header must be synced, and the writer must be idle. */
  restart(segment: WriterSegment): void {
    const next = segment.first;
    this.#generation = segment.generation;
    this.#generationFirst = 0;
    this.#segment = segment;
    this.#next = next;
    this.#writtenNext = next;
    this.#storedNext = next;
    this.#syncRequestedNext = 0;
    this.#syncs.reset(next);
  }

  /** Abandons the current segment because its file is gone. Unstored records are rewritten to a new one. */
  abandon(out: WriterEffects): void {
    this.#pendingError ??= 'disk-failed';
    this.#recover(out);
  }

  /** Called by the driver when the write in flight has succeeded. */
  wrote(out: WriterEffects): void {
    this.#writtenCount += this.#writingCount;
    this.#writingCount = 0;
    this.#writtenNext = this.#queue[this.#writtenCount - 1]?.next ?? this.#writtenNext;
    // After a backward clock jump, end the segment in which it happened. Once a later segment has been written, its
    // header holds the time before the jump, which need not be remembered any longer.
    if (this.#beforeClockJump !== undefined && this.#beforeClockJump.segment === this.#segment) this.endSegment();
    else this.#beforeClockJump = undefined;
    if (this.#segment !== undefined) this.#syncs.add(this.#segment, this.#writtenNext);
    this.#advanceStored(out);
    if (this.#pendingError !== undefined) {
      this.#recover(out);
      return;
    }
    this.#write(out);
    this.#sync(out);
  }

  writeFailed(code: DiskErrorCode, out: WriterEffects): void {
    this.#writingCount = 0;
    this.#pendingError ??= code;
    this.#recover(out);
  }

  /** Called by the driver when the sync in flight has succeeded. */
  synced(out: WriterEffects): void {
    const fullySyncedSegment = this.#syncs.finish();
    if (fullySyncedSegment !== undefined && fullySyncedSegment !== this.#segment) out.release(fullySyncedSegment);
    this.#failures = 0;
    this.#advanceStored(out);
    if (this.#pendingError !== undefined) {
      this.#recover(out);
      return;
    }
    this.#write(out);
    this.#sync(out);
  }

  syncFailed(code: DiskErrorCode, out: WriterEffects): void {
    const segment = this.#syncs.fail();
    this.#pendingError ??= code;
    if (segment !== undefined) {
      // Records that have left memory cannot be rewritten. Report that they may not survive a power failure, and stop
      // waiting for their sync.
      const from = this.#syncs.syncedNext;
      const next = Math.min(segment.next, this.#firstInMemory());
      if (next > from) out.durabilityLost(from, next);
      this.#syncs.skipTo(next);
      if (segment !== this.#segment) out.release(segment);
    }
    this.#recover(out);
  }

  #checkAcceptsRecords(): void {
    if (this.#refusal !== undefined) throw new ClusterError(this.#refusal, refusalMessages[this.#refusal]);
    if (this.isOverloaded) {
      throw new ClusterError('overloaded', `${this.#waitingBytes} bytes wait for the disk; wait for ready()`);
    }
  }

  #openBatch(recordBytes: number, wallMs: number, out: WriterEffects): PendingBatch {
    if (this.#currentBatch !== undefined) {
      // The batch is full: use larger buffers, and start writing while the rest of the turn is encoded.
      this.#batchBufferBytes = Math.min(this.#batchBufferBytes * 4, this.#pool.bytesMax);
      this.#closeBatch();
      this.#write(out);
    }
    this.#checkAcceptsRecords();
    this.#setTime(wallMs);
    // The 8 extra bytes leave room for padding.
    const target = this.#pool.take(Math.max(this.#batchBufferBytes, batchHeaderBytes + recordBytes + 8));
    const batch = new PendingBatch(target, this.#timeMs, this.#term);
    this.#currentBatch = batch;
    return batch;
  }

  /**
   * Updates the timestamp for new batches. It moves back only if the clock jumped back by more than
   * `timestampSkewMsMax`. Otherwise all later records would keep a time in the far future, and never expire.
   */
  #setTime(wallMs: number): void {
    if (this.#timeMs - wallMs > timestampSkewMsMax) {
      this.#beforeClockJump = { timeMs: this.timeMs, segment: this.#segment };
      this.endSegment();
    } else if (wallMs < this.#timeMs) return;
    this.#timeMs = wallMs;
  }

  #closeBatch(): void {
    const batch = this.#currentBatch;
    if (batch === undefined) return;
    this.#currentBatch = undefined;
    if (batch.count === 0) {
      // The batch is empty because its only record was rejected.
      this.#pool.release(batch.target);
      return;
    }
    // Shrink the next buffer if this batch used less than a quarter of it.
    if (batch.bytes * 4 < this.#batchBufferBytes) this.#batchBufferBytes = Math.max(1024, this.#batchBufferBytes / 2);
    this.#enqueue(batch, this.#next - batch.count);
  }

  #enqueue(batch: PendingBatch, first = this.#next): void {
    batch.first = first;
    this.#waitingBytes += batch.bytes;
    this.#queue.push(batch);
  }

  /** Starts writing the queued batches, unless a write is in flight. */
  #write(out: WriterEffects): void {
    const first = this.#queue[this.#writtenCount];
    if (first === undefined || first.first >= this.#deferredFrom) return;
    if (this.#writingCount > 0 || this.#pendingError !== undefined || this.#mustWaitForSync()) return;
    const segment = this.#segmentFor(first, out);
    const sealContext = { generation: this.#generation, seed: segment.seed, synced: this.#syncs.syncedNext };
    const parts: Uint8Array[] = [];
    const { writeOffset: at } = segment;
    if (segment.isNew) parts.push(segment.takeHeader());
    for (
      let index = this.#writtenCount;
      index < this.#queue.length && segment.writeOffset - at < writeBytesMax;
      index += 1
    ) {
      const bytes = must(this.#queue[index], 'a batch').seal(sealContext, this.#checksum);
      parts.push(bytes);
      segment.writeOffset += bytes.length;
      this.#writingCount += 1;
    }
    out.write(segment, at, parts);
  }

  /**
   * Whether a full draft must be synced and renamed before the next segment starts. Otherwise a crash could leave a
   * hole in the log.
   */
  #mustWaitForSync(): boolean {
    const segment = this.#segment;
    return segment !== undefined && segment.isDraft && this.#isFull(segment);
  }

  #isFull(segment: WriterSegment): boolean {
    return segment.writeOffset >= this.#options.segmentBytes || segment === this.#segmentEndedEarly;
  }

  #segmentFor(batch: PendingBatch, out: WriterEffects): WriterSegment {
    const current = this.#segment;
    if (current !== undefined && !this.#isFull(current)) return current;
    const header = { id: this.#options.id, first: batch.first, life: this.#generation, createdMs: this.timeMs };
    const segment = WriterSegment.create(header, this.#checksum);
    this.#segment = segment;
    segment.isDraft = this.#isNextSegmentDraft;
    this.#isNextSegmentDraft = false;
    if (current === undefined) return segment;
    if (!this.#syncs.has(current)) out.release(current);
    return segment;
  }

  /** Starts a sync if the durability or `requestSync` requires one. */
  #sync(out: WriterEffects): void {
    const requiresSync = this.#options.durability === 'synced' || !this.#isGenerationSynced();
    const target = requiresSync ? this.#writtenNext : Math.min(this.#syncRequestedNext, this.#writtenNext);
    if (target <= this.#syncs.syncedNext || this.#syncs.isRunning) return;
    // The write in flight may belong to the same turn. Waiting for it once merges two syncs into one.
    if (this.#writingCount > 0 && !this.#hasSyncWaitedForWrite) {
      this.#hasSyncWaitedForWrite = true;
      return;
    }
    this.#hasSyncWaitedForWrite = false;
    const segment = this.#syncs.begin();
    if (segment !== undefined) out.sync(segment);
  }

  /**
   * Whether the current generation is durable. Its first records are synced regardless of the log's durability.
   * Otherwise a power failure could erase every trace of it, the next open would reuse its number, and receivers would
   * discard new records as duplicates.
   */
  #isGenerationSynced(): boolean {
    return this.#syncs.syncedNext > this.#generationFirst;
  }

  /** Advances `storedNext` after a write or sync, and frees the batches that are now stored. */
  #advanceStored(out: WriterEffects): void {
    const requiresSync = this.#options.durability === 'synced' || !this.#isGenerationSynced();
    this.#storedNext = Math.max(this.#storedNext, requiresSync ? this.#syncs.syncedNext : this.#writtenNext);
    // If `storedNext` ran ahead of `next`, a later record would be acknowledged before it is written.
    invariant(this.#storedNext <= this.#next, 'that only appended records count as stored');
    let storedCount = 0;
    while (storedCount < this.#writtenCount && must(this.#queue[storedCount], 'a batch').next <= this.#storedNext) {
      storedCount += 1;
    }
    for (const batch of this.#queue.splice(0, storedCount)) this.#release(batch);
    this.#writtenCount -= storedCount;
    out.advanced();
  }

  #release(batch: PendingBatch): void {
    this.#waitingBytes -= batch.bytes;
    this.#pool.release(batch.target);
  }

  /** Sequence of the first record that is still in memory, or `next` if there is none. */
  #firstInMemory(): number {
    return this.#queue[0]?.first ?? this.#next - (this.#currentBatch?.count ?? 0);
  }

  /**
   * Handles a pending error once no I/O is in flight: abandons the segment, then rewrites the unstored records to a new
   * one or drops them.
   */
  #recover(out: WriterEffects): void {
    const code = this.#pendingError;
    if (code === undefined || this.#writingCount > 0 || this.#syncs.isRunning) return;
    this.#pendingError = undefined;
    this.#failures += 1;
    const first = this.#firstInMemory();
    // Stored records cannot be taken back: readers have seen them, and they were acknowledged.
    invariant(first >= this.#storedNext, 'that a fault takes no stored record back');
    const abandonedSegments = this.#syncs.cut(first);
    for (const segment of abandonedSegments) out.release(segment);
    const current = this.#segment;
    if (current !== undefined && !abandonedSegments.includes(current) && !this.#syncs.has(current)) {
      out.release(current);
    }
    this.#segment = undefined;
    this.#isNextSegmentDraft = true;
    this.#generation += 1;
    this.#writtenCount = 0;
    this.#generationFirst = first;
    this.#writtenNext = first;
    if (code === 'disk-full' || this.#failures > 1) this.#dropUnstored(first, code, out);
    else this.#write(out);
  }

  #dropUnstored(first: number, code: DiskErrorCode, out: WriterEffects): void {
    for (const batch of this.#queue.splice(0)) this.#release(batch);
    if (this.#currentBatch !== undefined) this.#pool.release(this.#currentBatch.target);
    this.#currentBatch = undefined;
    const count = this.#next - first;
    this.#next = first;
    this.#refusal = code;
    out.dropped(first, code, count);
  }
}

const refusalMessages: Readonly<Record<DiskErrorCode, string>> = {
  'disk-full': 'the disk is full; the log takes records again when there is space',
  'disk-failed': 'the disk failed; the log tries it again within five seconds',
};

/** Number of queued bytes from which writes are no longer deferred. */
const deferredBytesMax = 0x2_0000;

/**
 * Size at which no more batches are added to a write. It is enough for full disk throughput, and still completes
 * quickly.
 */
const writeBytesMax = 0x10_0000;

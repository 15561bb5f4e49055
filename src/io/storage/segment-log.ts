import { assert } from '../../base/assert.ts';
import { after, type CancelTimer } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { bodyBytesMax, type Checksum, originBytes } from './machine/layout.ts';
import { type DiskErrorCode, LogWriter } from './machine/log-writer.ts';
import { hasRecords } from './machine/record-cursor.ts';
import type { RecordFilter } from './machine/remove-records.ts';
import type {
  GapBatch,
  CleanedRecords,
  Durability,
  Log,
  LogGrace,
  LogHold,
  LogLoss,
  LogReader,
  LogRecord,
  NewBatch,
  WriteTiming,
} from './log.ts';
import { CorruptRecords } from './corrupt-records.ts';
import { LogCleaner } from './log-cleaner.ts';
import { LogDisk } from './log-disk.ts';
import { truncateLog, writeClosingMark, type IdleLog } from './log-end.ts';
import { RetentionManager } from './retention-manager.ts';
import { type ReadableLog, SegmentLogReader } from './log-reader.ts';
import { LogWaiters } from './log-waiters.ts';
import { MissingFiles } from './missing-files.ts';
import type { OpenedLog } from './open-log.ts';
import type { SegmentFiles } from './segment-files.ts';
import type { LogContext } from './storage-context.ts';
import { WriteTick } from './write-tick.ts';

/**
 * Implements `Log` on segment files, each of which has a range of consecutive records. `LogStore` creates it after
 * recovery, and periodically calls `retain`, `maintain` and `retry`.
 *
 * This class is the driver of `LogWriter`, which decides what to write and sync. It connects the writer to the disk
 * (`LogDisk`), to retention, to readers, and to the callers that wait in `stored` or `ready`. Appends are written
 * together at the end of the event loop turn. With the timing `tick`, their write may instead be deferred until the
 * next tick of a 40 ms timer.
 *
 * The log is open until `close` is called. From then on appends and new readers are refused, while the remaining
 * records are synced and the closing mark is written, an entry that spares the next open a scan. Readers see only
 * records before `end`, which are stored with the log's durability. Helpers are created lazily, so that an idle log
 * uses little memory.
 */
export class SegmentLog implements Log, ReadableLog {
  readonly id: string;
  readonly loss: LogLoss | undefined;
  readonly tailHoleAt: number | undefined;
  readonly #context: LogContext;
  readonly #writer: LogWriter;
  #lazyDisk: LogDisk | undefined;
  #lazyMissing: MissingFiles | undefined;
  readonly #retention: RetentionManager;
  readonly #waiters: LogWaiters;
  readonly #onClosed: () => void;
  #readers: Set<SegmentLogReader> | undefined;
  #corruptRecords: CorruptRecords | undefined;
  /** Readers that wait for `end` to advance. */
  #waitingReaders: (() => void)[] = [];
  /** Callers of `ready` that wait for the overload to end. */
  #waitingAppenders: (() => void)[] = [];
  #isTurnScheduled = false;
  /** Wall-clock time of the current turn. Valid while `#isTurnScheduled`. */
  #turnMs = 0;
  #tick: WriteTick | undefined;
  #cancelSyncTimer: CancelTimer | undefined;
  /** Number of segments when `#onWriterProgress` last applied retention. */
  #segmentCount = 0;
  /** True if a write was scheduled since the last `maintain`. */
  #wasUsed = false;
  #maintenanceCount = 0;
  #closing: Promise<void> | undefined;
  #cleaning: Promise<unknown> | undefined;

  constructor(context: LogContext, opened: OpenedLog, onClosed: () => void) {
    const { shared, options } = context;
    this.id = opened.id ?? shared.newId();
    this.loss = opened.loss;
    this.tailHoleAt = opened.tailHoleAt;
    this.#context = context;
    this.#onClosed = onClosed;
    const { durability, segmentBytes, waitingBytesMax } = options;
    const { next, generation, term, timeMs, segment } = opened;
    const start = { id: this.id, next, generation, term, timeMs, segment, durability, segmentBytes, waitingBytesMax };
    this.#writer = new LogWriter(start, shared.pool, shared.checksum);
    this.#waiters = new LogWaiters(this.#writer, durability);
    this.#retention = new RetentionManager(context, opened.first, this.#writer);
    context.segments.onAbsent = () => this.checkFiles();
    // If the last segment is old, continue in a new file. Only whole files expire, so a new record in the old file
    // would keep its old records for another `ageMs`. Delete nothing yet, because callers can protect the records that
    // they need (see `Log.hold`) only after opening.
    if (this.#retention.shouldRollByAge(next, timeMs)) this.endFile();
  }

  get #missingFiles(): MissingFiles {
    const writer = this.#writer;
    this.#lazyMissing ??= new MissingFiles(this.#context, {
      // A file must exist if it has stored records, or if it is being written under its final name, not a temporary
      // one.
      mustExist: ({ name, first }) => first < this.end || (writer.segment?.name === name && !writer.segment.isDraft),
      abandon: ({ name }) => {
        if (writer.segment?.name === name) writer.abandon(this.#disk);
      },
    });
    return this.#lazyMissing;
  }

  get missingFrom(): number | undefined {
    return this.#lazyMissing?.from;
  }

  checkFiles(): Promise<void> {
    return this.#closing === undefined ? this.#missingFiles.check() : Promise.resolve();
  }

  listenMissing(listener: () => void): void {
    this.#missingFiles.listeners.add(listener);
    if (this.missingFrom !== undefined) listener();
  }

  get #disk(): LogDisk {
    this.#lazyDisk ??= this.#createDisk();
    return this.#lazyDisk;
  }

  /** Called lazily, because only a log that is written needs a `LogDisk`. */
  #createDisk(): LogDisk {
    return new LogDisk(this.#context, {
      hasReaders: () => this.#readers !== undefined,
      checkFiles: () => this.checkFiles(),
      wrote: () => this.#writer.wrote(this.#disk),
      writeFailed: (code) => this.#writer.writeFailed(code, this.#disk),
      synced: () => this.#writer.synced(this.#disk),
      syncFailed: (code) => this.#writer.syncFailed(code, this.#disk),
      advanced: () => this.#onWriterProgress(),
      dropped: (from, code, cause) => this.#onDropped(from, code, cause),
      durabilityLost: (from, cause) => this.#waiters.failSynced(from, toError('disk-failed', cause)),
    });
  }

  get name(): string {
    return this.#context.name;
  }

  get files(): SegmentFiles {
    return this.#context.segments;
  }

  get life(): number {
    return this.#writer.life;
  }

  get first(): number {
    return this.#retention.first;
  }

  /**
   * Oldest sequence on disk. It is below `first` only during a grace period, in which records that a lowered retention
   * limit has expired are hidden instead of deleted.
   */
  get keptFrom(): number {
    return this.#retention.keptFrom;
  }

  get grace(): LogGrace | undefined {
    return this.#retention.grace;
  }

  get end(): number {
    return this.#writer.storedNext;
  }

  get next(): number {
    return this.#writer.next;
  }

  get bytes(): number {
    return this.files.bytes;
  }

  get isDiskFull(): boolean {
    return this.#context.shared.disk.isFull;
  }

  get checksum(): Checksum {
    return this.#context.shared.checksum;
  }

  append(record: LogRecord, timing: WriteTiming = 'turn'): number {
    this.#checkAcceptsRecords();
    return this.#writer.append(record, this.#scheduleWrite(timing), this.#disk);
  }

  /**
   * Like `append`, but also accepted when the disk is nearly full. For records that will free space, or that were
   * already accepted.
   */
  appendToReserve(record: LogRecord, timing: WriteTiming = 'turn'): number {
    if (this.#closing !== undefined) throw stoppedError(this.name);
    return this.#writer.append(record, this.#scheduleWrite(timing), this.#disk);
  }

  appendBatch(batch: NewBatch): number {
    this.#checkAcceptsRecords();
    if (batch.body.length > bodyBytesMax - originBytes) {
      throw new ClusterError(
        'too-large',
        `a batch has ${batch.body.length} bytes, more than ${bodyBytesMax - originBytes}`,
      );
    }
    if (!(batch.count >= 1) || !hasRecords(batch.body, batch.count)) {
      throw new ClusterError('invalid-value', `the batch does not hold ${batch.count} records`);
    }
    return this.#writer.appendBatch(batch, this.#scheduleEndOfTurn(), this.#disk);
  }

  stored(durability: Durability = this.#context.options.durability, timing: WriteTiming = 'turn'): Promise<void> {
    if (this.#closing !== undefined) return Promise.reject(stoppedError(this.name));
    const promise = this.#waiters.wait(durability);
    if (timing === 'turn') this.#tick?.noteWait();
    // Make sure that the wait ends soon: schedule the sync that it needs, or write the deferred records.
    if (this.#waiters.needsSync || (timing === 'turn' && this.#writer.isHolding)) this.#scheduleEndOfTurn();
    return promise;
  }

  ready(): Promise<void> {
    if (!this.#writer.isOverloaded) return Promise.resolve();
    return new Promise((resolve) => this.#waitingAppenders.push(resolve));
  }

  read(from: number): LogReader {
    return this.#addReader(new SegmentLogReader(this, from));
  }

  readKept(from: number): LogReader {
    return this.#addReader(new SegmentLogReader(this, from, () => this.keptFrom));
  }

  #addReader(reader: SegmentLogReader): LogReader {
    if (this.#closing !== undefined) throw stoppedError(this.name);
    // Write the deferred records now. The reader may want only the records up to now, and must not wait for the tick.
    if (this.#writer.isHolding) this.#scheduleEndOfTurn();
    (this.#readers ??= new Set()).add(reader);
    return reader;
  }

  onCorrupt(gap: GapBatch): void {
    this.#context.shared.metrics.lostRecords.add((this.#corruptRecords ??= new CorruptRecords()).add(gap));
  }

  bytesFrom(sequence: number): number {
    return this.files.bytesFrom(sequence, this.next);
  }

  async findTime(wallMs: number): Promise<number> {
    // Start at the last segment that was created no later than `wallMs`, and scan from there.
    let from = this.first;
    for (const segment of this.files.all) {
      const head = await this.files.readHeader(segment);
      if (head.kind === 'good' && head.header.createdMs > wallMs) break;
      from = Math.max(from, segment.first);
    }
    const reader = this.read(from);
    try {
      while (reader.position < this.end) {
        for (const batch of await reader.next(searchBytes)) {
          if (batch.kind === 'records' && batch.timeMs >= wallMs) return batch.first;
        }
      }
      // No stored record is new enough, so search those that still wait for the disk.
      return this.#writer.findUnstoredByTime(wallMs);
    } finally {
      reader.close();
    }
  }

  hold(from: number): LogHold {
    return this.#retention.hold(from);
  }

  trim(before: number): void {
    this.#retention.trim(Math.min(before, this.end));
    this.applyRetention();
  }

  /** Starts a new file for later records, so that `trim` can delete all current files. */
  endFile(): void {
    this.#writer.endSegment();
  }

  findFileStart(sequence: number): number | undefined {
    return this.files.find(sequence)?.first;
  }

  clean(from: number, isNeeded: RecordFilter): Promise<CleanedRecords | undefined> {
    if (this.#closing !== undefined) return Promise.reject(stoppedError(this.name));
    assert(this.#cleaning === undefined, 'one call of clean() at a time');
    // Nothing may be deleted during a grace period.
    if (this.#context.options.findGrace?.() !== undefined) return Promise.resolve(undefined);
    const cleaner = new LogCleaner(this.#context, {
      isClosing: () => this.#closing !== undefined,
      syncAll: () => this.stored('synced'),
    });
    const limit = Math.min(this.#writer.syncedNext, this.#retention.heldFrom);
    const cleaning = cleaner.clean(from, limit, isNeeded).finally(() => {
      this.#cleaning = undefined;
    });
    this.#cleaning = cleaning;
    return cleaning;
  }

  async cutEnd(from: number): Promise<void> {
    this.#checkAcceptsRecords();
    assert(this.#writer.isIdle, 'no record on its way while the end of a log is cut');
    // A position beyond the end discards all records, and the log continues there.
    const isAhead = from > this.next;
    const segment = await truncateLog(this.#idleState(), from, this.#context);
    this.#writer.restart(segment);
    this.#retention.restart(from, isAhead);
    for (const reader of this.#readers ?? []) reader.rewind(from);
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  /** Applies the retention limits. Called when the number of segments changes, and periodically by `LogStore`. */
  applyRetention(): void {
    const { timeMs } = this.#writer;
    if (this.#retention.shouldRollByAge(this.end, timeMs)) this.endFile();
    this.#retention.applyLimits(this.end, timeMs);
  }

  /**
   * Periodic maintenance, called by `LogStore`. A log that was idle since the last call is synced, gets its closing
   * mark, and releases its caches and file handle.
   */
  async maintain(): Promise<void> {
    const { segment, isIdle, syncedNext, next } = this.#writer;
    const wasUsed = this.#wasUsed;
    this.#wasUsed = false;
    this.#maintenanceCount += 1;
    // Sync an active log occasionally even if its durability does not require it, to shorten the recovery scan after a
    // power failure.
    if (wasUsed && this.#maintenanceCount % maintenanceRunsPerSync === 0 && syncedNext < next) {
      this.#writer.requestSync(this.#disk);
    }
    if (!wasUsed) this.files.forgetRecent();
    if (wasUsed || !isIdle || segment === undefined || this.#closing !== undefined) return;
    if (this.#readers === undefined) this.files.forgetIndexes();
    if (syncedNext < next) {
      this.#writer.requestSync(this.#disk);
      return;
    }
    await writeClosingMark(this.#idleState(), this.#context);
    if (this.#writer.isIdle && this.files.isOpen(segment.name)) await this.files.close(segment.name);
  }

  /** Accepts appends again after a disk error. `LogStore` calls it while the disk is not full. */
  retry(): void {
    this.#writer.retry();
  }

  /** Resolves when `end` has advanced or the log has been closed. */
  more(): Promise<void> {
    return new Promise((resolve) => this.#waitingReaders.push(resolve));
  }

  removeReader(reader: SegmentLogReader): void {
    this.#readers?.delete(reader);
    if (this.#readers?.size === 0) this.#readers = undefined;
    // The closed reader may be waiting in `more`.
    this.#wakeReaders();
  }

  #checkAcceptsRecords(): void {
    if (this.#closing !== undefined) throw stoppedError(this.name);
    const { shared, options } = this.#context;
    // The last free space is reserved for high-priority logs, and for records that will free space.
    if (shared.disk.isFull && options.priority === 'normal' && options.usesReserve?.() !== true) {
      throw shared.disk.fullError();
    }
    if (this.#retention.isFull) throw new ClusterError('disk-full', `log ${this.name} has reached its limit of bytes`);
  }

  /** Schedules the write of a record that is being appended, and returns its timestamp. */
  #scheduleWrite(timing: WriteTiming): number {
    const writer = this.#writer;
    if (timing === 'turn' || this.#isTurnScheduled || !writer.mayHold) return this.#scheduleEndOfTurn();
    const { clock } = this.#context.shared;
    if (!(this.#tick ??= new WriteTick(clock, this.#onTick)).tryDefer()) return this.#scheduleEndOfTurn();
    // Callers that already wait must not share a promise with this deferred record, or they would be delayed until the
    // tick.
    if (!writer.isHolding) this.#waiters.endTurn();
    this.#wasUsed = true;
    writer.deferWrites();
    return clock.wallMs();
  }

  readonly #onTick = (): void => {
    if (this.#writer.isHolding && !this.#isTurnScheduled) this.#endTurn();
  };

  /** Schedules a write for the end of this turn. Returns the wall-clock time, which is read once per turn. */
  #scheduleEndOfTurn(): number {
    if (this.#isTurnScheduled) return this.#turnMs;
    this.#isTurnScheduled = true;
    this.#wasUsed = true;
    this.#turnMs = this.#context.shared.clock.wallMs();
    this.#context.shared.clock.afterTurn(this.#endTurn);
    return this.#turnMs;
  }

  readonly #endTurn = (): void => {
    this.#isTurnScheduled = false;
    this.#waiters.endTurn();
    this.#writer.flush(this.#disk);
    if (this.#waiters.needsSync) this.#writer.requestSync(this.#disk);
  };

  #onWriterProgress(): void {
    this.#waiters.settle();
    if (this.#waitingReaders.length > 0) this.#wakeReaders();
    if (this.#waitingAppenders.length > 0 && !this.#writer.isOverloaded) this.#wakeAppenders();
    if (this.#context.options.durability === 'interval') this.#syncLater();
    if (this.files.all.length === this.#segmentCount && !this.#retention.isRemovalDue) return;
    this.#segmentCount = this.files.all.length;
    this.applyRetention();
  }

  #syncLater(): void {
    const { writtenNext, syncedNext } = this.#writer;
    if (this.#cancelSyncTimer !== undefined || writtenNext <= syncedNext) return;
    const { clock } = this.#context.shared;
    this.#cancelSyncTimer = clock.setTimer(after(clock.now(), this.#context.options.syncIntervalMs), () => {
      this.#cancelSyncTimer = undefined;
      this.#writer.requestSync(this.#disk);
    });
  }

  #onDropped(from: number, code: DiskErrorCode, cause: unknown): void {
    this.#waiters.fail(from, toError(code, cause));
    this.#wakeAppenders();
  }

  #wakeReaders(): void {
    const waits = this.#waitingReaders;
    this.#waitingReaders = [];
    for (const resolve of waits) resolve();
  }

  #wakeAppenders(): void {
    const waits = this.#waitingAppenders;
    this.#waitingAppenders = [];
    for (const resolve of waits) resolve();
  }

  #idleState(): IdleLog {
    const { next, life: generation, term, timeMs, segment } = this.#writer;
    return { id: this.id, first: this.#retention.keptFrom, next, generation, term, timeMs, segment };
  }

  /**
   * If the last segment was deleted externally, creates a new one that records where the log ends. Otherwise the next
   * open would reuse the lost sequences.
   */
  async #preserveEnd(): Promise<void> {
    const { name, options, shared } = this.#context;
    if (this.files.all.at(-1)?.isMissing !== true || options.damage !== 'skip') return;
    try {
      this.#writer.restart(await truncateLog(this.#idleState(), this.next, this.#context));
    } catch (cause) {
      // The next open will report the end as lost.
      shared.logger.error('the end of a log whose last file was deleted could not be noted', { log: name, cause });
    }
  }

  async #close(): Promise<void> {
    for (const reader of this.#readers ?? []) reader.close();
    this.#tick?.stop();
    this.#endTurn();
    const { next, syncedNext } = this.#writer;
    try {
      // A running compaction stops at its next step, and reports errors to its own caller.
      await this.#cleaning?.catch(() => undefined);
      if (syncedNext < next) {
        const stored = this.#waiters.wait('synced');
        this.#writer.requestSync(this.#disk);
        await stored;
      }
      await this.#lazyMissing?.whenIdle();
      await this.#preserveEnd();
      await writeClosingMark(this.#idleState(), this.#context);
    } finally {
      this.#cancelSyncTimer?.();
      await this.#lazyMissing?.whenIdle();
      await this.files.closeAll();
      this.#onClosed();
    }
  }
}

function stoppedError(name: string): ClusterError {
  return new ClusterError('stopped', `log ${name} is closed`);
}

function toError(code: DiskErrorCode, cause: unknown): ClusterError {
  return new ClusterError(code, 'records could not be stored', { cause });
}

/** Number of `maintain` calls between syncs of an active log: one minute at the maintenance interval of `LogStore`. */
const maintenanceRunsPerSync = 12;

/** Size of each read in `findTime`. */
const searchBytes = 0x8_0000;

import { ClusterError } from '../../base/errors.ts';
import type { OpenFile } from './files.ts';
import type { DiskErrorCode, WriterEffects } from './machine/log-writer.ts';
import type { WriterSegment } from './machine/writer-segment.ts';
import { isAbsent } from './segment-files.ts';
import type { LogContext } from './storage-context.ts';

/** Callbacks through which `LogDisk` reports to its log. */
export interface LogDiskEvents {
  hasReaders(): boolean;
  /** Checks for deleted or replaced segment files. Never rejects. */
  checkFiles(): Promise<void>;
  wrote(): void;
  writeFailed(error: DiskErrorCode): void;
  synced(): void;
  syncFailed(error: DiskErrorCode): void;
  /** More records may have become written or synced. */
  advanced(): void;
  /** The records from the sequence `from` on could not be stored. */
  dropped(from: number, error: DiskErrorCode, cause: unknown): void;
  /** A sync has failed, so acknowledged records from `from` on may not survive a power failure. */
  durabilityLost(from: number, cause: unknown): void;
}

/**
 * Performs the file I/O for appending to a log. `LogWriter` is a state machine that only decides what to write and
 * sync. This class creates, writes and syncs the files of the log (its segments), and reports the results through
 * `LogDiskEvents`.
 *
 * After a disk error, the writer repeats the affected records in a *draft*: a segment that has a temporary name, and
 * that supersedes the older files only once it is synced and renamed. Syncs pass through `shared.gate`, a semaphore for
 * all logs of the node.
 */
export class LogDisk implements WriterEffects {
  readonly #log: LogContext;
  readonly #events: LogDiskEvents;
  /** New segments whose directory entries have not been synced yet. */
  readonly #unsyncedNames = new Set<WriterSegment>();
  /**
   * A segment whose file claimed to be unlinked (`isRemoved`), although the directory still listed it. Its later syncs
   * skip that check: some file systems claim this for every file, and listing the directory on each sync would be slow.
   */
  #falselyRemoved: WriterSegment | undefined;
  /** The last I/O error, which is passed on as the cause when records are dropped or may be lost. */
  #lastError: unknown;

  constructor(log: LogContext, events: LogDiskEvents) {
    this.#log = log;
    this.#events = events;
  }

  write(segment: WriterSegment, at: number, parts: readonly Uint8Array[]): void {
    void this.#write(segment, at, parts);
    for (const part of parts) this.#log.shared.disk.noteWrite(part.length);
  }

  sync(segment: WriterSegment): void {
    void this.#sync(segment);
  }

  release(segment: WriterSegment): void {
    this.#unsyncedNames.delete(segment);
    // The segment is no longer written, so a failure to close it is only logged.
    const { segments } = this.#log;
    const closed = segments
      .close(segment.name)
      .catch((cause: unknown) => this.#logError('closing a log file failed', cause));
    // Each attempt on a failing disk creates a temporary file. Remove it, or these files would fill the disk.
    if (segment.isDraft) segments.removeDraft(segment.name, closed);
  }

  advanced(): void {
    this.#events.advanced();
  }

  dropped(from: number, error: DiskErrorCode, count: number): void {
    this.#log.shared.metrics.lostRecords.add(count);
    this.#events.dropped(from, error, this.#lastError);
  }

  durabilityLost(from: number, next: number): void {
    this.#log.shared.logger.error('a sync failed: records may not survive a power failure', {
      log: this.#log.name,
      from,
      next,
    });
    this.#events.durabilityLost(from, this.#lastError);
  }

  async #write(segment: WriterSegment, at: number, parts: readonly Uint8Array[]): Promise<void> {
    // The writer has already advanced the segment's offset past this write, so it is the new size of the file. The
    // write at offset 0 is the first one, and creates the file.
    const fileBytes = segment.writeOffset;
    try {
      const { segments } = this.#log;
      const { name, isDraft } = segment;
      const file = await (at === 0 ? segments.create(name, isDraft) : segments.writable(name));
      await file.write(parts, at);
    } catch (cause) {
      if (isAbsent(cause)) await this.#events.checkFiles();
      this.#events.writeFailed(this.#recordError('writing to a log failed', cause));
      return;
    }
    this.#log.shared.metrics.writtenBytes.add(fileBytes - at);
    if (at === 0) {
      this.#unsyncedNames.add(segment);
      // The file exists now, so add it to the log's list of segments. `true` marks it as not synced yet.
      const { name, first, generation, seed } = segment;
      this.#log.segments.add({ name, first, life: generation, bytes: fileBytes }, seed, true);
    }
    this.#log.segments.grow(segment.name, fileBytes);
    if (this.#events.hasReaders()) this.#log.segments.cacheRecent(segment.name, at, parts);
    this.#events.wrote();
  }

  async #sync(segment: WriterSegment): Promise<void> {
    const { segments, shared, options } = this.#log;
    const admission = shared.gate.enter(options.priority);
    if (admission !== undefined) await admission;
    try {
      const file = await segments.writable(segment.name);
      // If `isRemoved` fails, fall back to checking the directory listing.
      const seemsRemoved = segment === this.#falselyRemoved ? undefined : file.isRemoved().catch(() => true);
      await this.#syncTimed(file);
      if (await seemsRemoved) await this.#checkNotDeleted(segment);
      if (this.#unsyncedNames.has(segment)) await this.#syncDirectoryEntry(segment);
    } catch (cause) {
      shared.gate.leave();
      this.#events.syncFailed(this.#recordError('syncing a log failed', cause));
      return;
    }
    shared.gate.leave();
    shared.metrics.syncs.add();
    if (this.#unsyncedNames.delete(segment)) segments.removeReplaced();
    this.#events.synced();
  }

  /** Syncs a file and records the duration. Syncs are slow enough that every one can be timed. */
  async #syncTimed(file: OpenFile): Promise<void> {
    const { clock, metrics, disk } = this.#log.shared;
    const [startedAt, busyBeforeMs] = [clock.now(), clock.busyMs?.() ?? 0];
    try {
      await file.sync();
    } finally {
      const durationMs = clock.now() - startedAt;
      metrics.syncLatency?.record(durationMs);
      // Subtract the time that the event loop was busy, because that delay is not the disk's. Otherwise a busy node
      // would conclude that its disk is slow and hand over the streams that it leads, which adds even more load.
      disk.noteSync(durationMs - ((clock.busyMs?.() ?? 0) - busyBeforeMs));
    }
  }

  async #syncDirectoryEntry(segment: WriterSegment): Promise<void> {
    const { segments } = this.#log;
    // A draft gets its final name now that its content is durable.
    if (segment.isDraft) await segments.commitDraft(segment.name);
    await segments.syncDirectoryEntries();
    segment.isDraft = false;
    segments.noteSynced(segment.name);
  }

  /**
   * Throws if the segment was deleted externally: syncing a deleted file succeeds but stores nothing. Deletion by
   * retention is not an error.
   */
  async #checkNotDeleted(segment: WriterSegment): Promise<void> {
    const { name } = segment;
    await this.#events.checkFiles();
    if (this.#log.segments.all.some((stored) => stored.name === name && stored.isMissing)) {
      throw new ClusterError('disk-failed', `the file ${name} was deleted or replaced`);
    }
    this.#falselyRemoved = segment;
  }

  #recordError(message: string, cause: unknown): DiskErrorCode {
    this.#lastError = cause;
    this.#log.shared.metrics.diskErrors.add();
    this.#logError(message, cause);
    return cause instanceof ClusterError && cause.code === 'disk-full' ? 'disk-full' : 'disk-failed';
  }

  #logError(message: string, cause: unknown): void {
    this.#log.shared.logger.error(message, { log: this.#log.name, cause });
  }
}

import { ClusterError } from '../../base/errors.js';
import type { OpenFile } from './files.js';
import type { DiskFault, WriterEffects } from './machine/log-writer.js';
import type { WriterSegment } from './machine/writer-segment.js';
import { isAbsent } from './segment-files.js';
import type { LogContext } from './storage-context.js';

/** What the disk side of a log tells it. */
export interface LogDiskEvents {
  hasReaders(): boolean;
  /** Never rejects. */
  checkFiles(): Promise<void>;
  wrote(): void;
  writeFailed(fault: DiskFault): void;
  synced(): void;
  syncFailed(fault: DiskFault): void;
  advanced(): void;
  gaveUp(from: number, fault: DiskFault, cause: unknown): void;
  doubted(from: number, cause: unknown): void;
}

/** Carries out what a log's writer decides: writes and syncs its files. */
export class LogDisk implements WriterEffects {
  readonly #log: LogContext;
  readonly #events: LogDiskEvents;
  /** New segments whose names may not survive a power failure yet. */
  readonly #unnamed = new Set<WriterSegment>();
  /** The file that seemed to be deleted and was not. Some file systems say so of every file, and a listing for each sync would be slow. */
  #misjudged: WriterSegment | undefined;
  #cause: unknown;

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

  leave(segment: WriterSegment): void {
    this.#unnamed.delete(segment);
    // Nothing of it is needed any more; a fault of closing changes nothing.
    const { segments } = this.#log;
    const closed = segments
      .close(segment.name)
      .catch((cause: unknown) => this.#report('closing a log file failed', cause));
    // Each attempt on a failing disk makes a draft, and those would fill the disk.
    if (segment.replaces) segments.removeDraft(segment.name, closed);
  }

  advanced(): void {
    this.#events.advanced();
  }

  gaveUp(from: number, fault: DiskFault): void {
    this.#events.gaveUp(from, fault, this.#cause);
  }

  doubted(from: number, next: number): void {
    this.#log.shared.logger.error('a sync failed: records may not survive a power failure', {
      log: this.#log.name,
      from,
      next,
    });
    this.#events.doubted(from, this.#cause);
  }

  async #write(segment: WriterSegment, at: number, parts: readonly Uint8Array[]): Promise<void> {
    const bytes = segment.at;
    try {
      const { segments } = this.#log;
      const { name, replaces } = segment;
      const file = await (at === 0 ? segments.create(name, replaces) : segments.writable(name));
      await file.write(parts, at);
    } catch (cause) {
      if (isAbsent(cause)) await this.#events.checkFiles();
      this.#events.writeFailed(this.#toFault('writing to a log failed', cause));
      return;
    }
    this.#log.shared.metrics.writtenBytes.add(bytes - at);
    if (at === 0) {
      this.#unnamed.add(segment);
      const { name, first, life, seed } = segment;
      this.#log.segments.add({ name, first, life, bytes }, seed, true);
    }
    this.#log.segments.grow(segment.name, bytes);
    if (this.#events.hasReaders()) this.#log.segments.keepRecent(segment.name, at, parts);
    this.#events.wrote();
  }

  async #sync(segment: WriterSegment): Promise<void> {
    const { segments, shared, options } = this.#log;
    const place = shared.gate.enter(options.priority);
    if (place !== undefined) await place;
    try {
      const file = await segments.writable(segment.name);
      // If the file system cannot tell, the names decide.
      const seemsRemoved = segment === this.#misjudged ? undefined : file.isRemoved().catch(() => true);
      await this.#syncTimed(file);
      if (await seemsRemoved) await this.#checkName(segment);
      if (this.#unnamed.has(segment)) await this.#syncName(segment);
    } catch (cause) {
      shared.gate.leave();
      this.#events.syncFailed(this.#toFault('syncing a log failed', cause));
      return;
    }
    shared.gate.leave();
    shared.metrics.syncs.add();
    if (this.#unnamed.delete(segment)) segments.removeReplaced();
    this.#events.synced();
  }

  /** A sync is slow enough to time each one. */
  async #syncTimed(file: OpenFile): Promise<void> {
    const { clock, metrics, disk } = this.#log.shared;
    const [begunAt, busyBeforeMs] = [clock.now(), clock.busyMs?.() ?? 0];
    try {
      await file.sync();
    } finally {
      const durationMs = clock.now() - begunAt;
      metrics.syncLatency?.record(durationMs);
      // A busy process sees the end of a sync late. That is no fault of its disk, and a handover would only add work.
      disk.noteSync(durationMs - ((clock.busyMs?.() ?? 0) - busyBeforeMs));
    }
  }

  async #syncName(segment: WriterSegment): Promise<void> {
    const { segments } = this.#log;
    if (segment.replaces) await segments.publish(segment.name);
    await segments.syncNames();
    segment.replaces = false;
    segments.noteSynced(segment.name);
  }

  /** A sync of a deleted file succeeds, and keeps nothing. Retention may have deleted it, which is no fault. */
  async #checkName(segment: WriterSegment): Promise<void> {
    const { name } = segment;
    await this.#events.checkFiles();
    if (this.#log.segments.all.some((one) => one.name === name && one.isMissing)) {
      throw new ClusterError('disk-failed', `the file ${name} was deleted or replaced`);
    }
    this.#misjudged = segment;
  }

  #toFault(text: string, cause: unknown): DiskFault {
    this.#cause = cause;
    this.#log.shared.metrics.faults.add();
    this.#report(text, cause);
    return cause instanceof ClusterError && cause.code === 'disk-full' ? 'disk-full' : 'disk-failed';
  }

  #report(text: string, cause: unknown): void {
    this.#log.shared.logger.error(text, { log: this.#log.name, cause });
  }
}

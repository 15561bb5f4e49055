import { after, type CancelTimer } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { LogLoss, LogOptions, Logs } from './log.ts';
import { logDirectoryName, logNameOf } from './log-names.ts';
import { resolveLogOptions, type ResolvedLogOptions } from './log-options.ts';
import { type OpenedLog, openLog } from './open-log.ts';
import { rewriteEnd } from './rewrite-end.ts';
import { SegmentLog } from './segment-log.ts';
import type { StorageContext } from './storage-context.ts';

/**
 * Opens, recovers and tracks all logs of a data directory. One timer runs the periodic maintenance of all of them.
 *
 * A log is a directory of append-only files, called segments, whose records are numbered by sequence. A crash can lose
 * the last records, whose sequences are then assigned again. Each opening therefore increments the log's generation, so
 * that other nodes do not mistake the new records for duplicates.
 */
export class LogStore implements Logs {
  readonly #context: StorageContext;
  /** Open logs by name. The value is `undefined` while a log is being opened or removed. */
  readonly #logs = new Map<string, SegmentLog | undefined>();
  #cancelMaintenance: CancelTimer | undefined;
  #isClosed = false;
  /** Round-robin position of the check for missing files. */
  #checkCursor = 0;
  #isChecking = false;
  #hasFoundMissing = false;

  constructor(context: StorageContext) {
    this.#context = context;
    this.#scheduleMaintenance();
  }

  async open(name: string, logOptions: LogOptions = {}): Promise<SegmentLog> {
    const options = resolveLogOptions(logOptions);
    const directory = `logs/${logDirectoryName(name)}`;
    this.#reserveName(name);
    try {
      const { files, logger, checksum } = this.#context;
      const scanned = this.#correctLastAppendTime(
        await openLog({ name, folder: directory, files, logger, checksum }, options.damage),
        options,
      );
      if (scanned.loss !== undefined) this.#reportLoss(name, scanned.loss);
      const opened = isClean(scanned) ? scanned : await this.#recoverTail(name, scanned, options);
      // The start marker is a file that records where the log begins, so that an external deletion of its oldest
      // segments is noticed. If that has happened, `lostFrom` is the first missing sequence. Only logs that skip
      // corrupt records maintain a marker.
      if (options.damage === 'skip') opened.files.useStartMarker(opened.startMarker, opened.lostFrom);
      if (options.findGrace?.() !== undefined) await this.#readExpiredHeaders(opened, options);
      const parts = { name, shared: this.#context, segments: opened.files, options };
      const log = new SegmentLog(parts, opened, () => this.#logs.delete(name));
      if (opened.lostFrom !== undefined) await log.checkFiles();
      this.#logs.set(name, log);
      log.listenMissing(() => (this.#hasFoundMissing = true));
      return log;
    } catch (error) {
      this.#logs.delete(name);
      throw error;
    }
  }

  async list(): Promise<readonly string[]> {
    const names: string[] = [];
    for (const { name: directory } of await this.#context.files.list('logs')) {
      const name = logNameOf(directory);
      // Logs whose name begins with `$` are internal to the storage.
      if (name !== undefined && !name.startsWith('$')) names.push(name);
    }
    return names.toSorted();
  }

  /** Returns the size of the files of a log, open or not, or 0 if there is none. */
  async measure(name: string): Promise<number> {
    const files = await this.#context.files.list(`logs/${logDirectoryName(name)}`);
    return files.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  async remove(name: string): Promise<void> {
    const directory = `logs/${logDirectoryName(name)}`;
    this.#reserveName(name);
    try {
      const { files } = this.#context;
      for (const { name: file } of await files.list(directory)) await files.remove(`${directory}/${file}`);
      await files.remove(directory);
      await files.syncFolder('logs');
    } finally {
      this.#logs.delete(name);
    }
  }

  /** Closes every log. Rejects with the first error, after all were closed. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelMaintenance?.();
    const results = await Promise.allSettled([...this.#logs.values()].map(async (log) => log?.close()));
    const failed = results.find((result) => result.status === 'rejected');
    if (failed !== undefined) throw failed.reason;
  }

  /** Reserves the name while a log is opened or removed. Throws if it is in use or the store is closed. */
  #reserveName(name: string): void {
    if (this.#isClosed) throw new ClusterError('stopped', 'the data directory is closed');
    if (this.#logs.has(name)) throw new ClusterError('in-use', `log ${name} is open already`);
    this.#logs.set(name, undefined);
  }

  /**
   * Makes the tail of a log durable after an unclean shutdown. The previous process may not have synced its last
   * records. They can now be read and forwarded, so they must not be lost, and records that were cut off must not
   * reappear.
   */
  async #recoverTail(
    name: string,
    opened: OpenedLog,
    { priority, durability }: ResolvedLogOptions,
  ): Promise<OpenedLog> {
    // `gate` limits how many syncs of all logs run concurrently.
    const { gate, checksum, newId, logger } = this.#context;
    const sync = (work: () => Promise<void>): Promise<void> => gate.run(priority, work);
    const requiresSync = durability === 'synced';
    if (!requiresSync) await syncEnd(opened, sync);
    // A log that acknowledges only synced records copies its unsynced tail to a new segment, because after a failed
    // sync of the old file, another sync would prove nothing. The copy begins no earlier than the oldest segment that
    // still exists.
    //
    // Other logs copy nothing, but also create and sync the new segment. Its name makes the generation durable.
    // Otherwise a power failure could erase the last generation, and its number would be used again.
    const from = requiresSync ? Math.max(opened.syncedNext, opened.files.all[0]?.first ?? 1) : opened.next;
    try {
      return await rewriteEnd(opened, { id: opened.id ?? newId(), from, checksum, sync });
    } catch (cause) {
      // The rewrite can fail on a full disk, for example. The old segments remain readable.
      logger.error('the end of a log could not be written again', { log: name, cause });
      await syncEnd(opened, sync);
      // Append to a new segment in a new generation: a sync of the old segment may have failed, and the attempt may
      // have left a file with the current generation.
      return { ...opened, segment: undefined, generation: opened.generation + 1 };
    }
  }

  /**
   * Corrects the time of the last append, from which retention computes the age of the newest records.
   *
   * Records that were copied from another log, such as that of an edge, carry that log's timestamps, but their age must
   * count from their arrival here. A crash loses the arrival time, so a log with an age limit assumes that they have
   * just arrived. A log without one only makes sure that the time is not in the future. If the clock is behind a time
   * that this node has stored itself, the clock is wrong, and the stored times are used instead.
   */
  #correctLastAppendTime(opened: OpenedLog, { retention }: ResolvedLogOptions): OpenedLog {
    const wallMs = this.#context.clock.wallMs();
    const { hasCopiedRecords = false, lastLocalTimeMs = 0 } = opened;
    if (!hasCopiedRecords) return opened;
    if (wallMs < lastLocalTimeMs) return { ...opened, timeMs: Math.max(opened.timeMs, lastLocalTimeMs) };
    return { ...opened, timeMs: retention.ageMs === undefined ? Math.min(opened.timeMs, wallMs) : wallMs };
  }

  /**
   * Caches the headers from which retention learns the age of the expired segments that a grace period keeps on disk.
   * Otherwise it could hide their records only at a later maintenance.
   */
  async #readExpiredHeaders({ files }: OpenedLog, { retention: { ageMs } }: ResolvedLogOptions): Promise<void> {
    if (ageMs === undefined) return;
    const oldestMs = this.#context.clock.wallMs() - ageMs;
    // A segment ends when the next one is created, so the first header is not needed.
    for (const segment of files.all.slice(1)) {
      // An unreadable header must not prevent the opening. Readers will report it.
      const head = await files.readHeader(segment).catch(() => undefined);
      if (head?.kind !== 'good' || head.header.createdMs >= oldestMs) return;
    }
  }

  #reportLoss(name: string, loss: LogLoss): void {
    this.#context.metrics.cutEnds.add();
    this.#context.logger.info('the end of a log was incomplete and was cut off', { log: name, ...loss });
  }

  #scheduleMaintenance(): void {
    const { clock } = this.#context;
    this.#cancelMaintenance = clock.setTimer(
      after(clock.now(), maintenanceIntervalMs),
      () => void this.#runMaintenance(),
    );
  }

  /**
   * Periodic maintenance: polls the disk space, applies retention, closes idle files, retries failed logs, and checks
   * for missing files.
   */
  async #runMaintenance(): Promise<void> {
    const { disk, logger } = this.#context;
    try {
      await disk.poll();
    } catch (cause) {
      logger.error('the space of the disk is not known', { cause });
    }
    for (const log of this.#logs.values()) {
      log?.applyRetention();
      void log?.maintain();
      if (disk.level !== 'full') log?.retry();
    }
    if (!this.#isClosed) this.#scheduleMaintenance();
    if (!this.#isChecking) await this.#checkFiles();
  }

  /**
   * Checks whether another program has deleted files of the logs. Each call checks two logs, round-robin, so that the
   * cost does not grow with the number of idle logs, plus any log whose open file appears to be unlinked. Files are
   * rarely deleted alone, so if one is missing, all logs are checked.
   */
  async #checkFiles(): Promise<void> {
    this.#isChecking = true;
    const logs = [...this.#logs.values()].filter((log) => log !== undefined);
    const logsToCheck = new Set([logs[this.#checkCursor % logs.length], logs[(this.#checkCursor + 1) % logs.length]]);
    this.#checkCursor += 2;
    for (const log of logs) if (logsToCheck.has(log) || (await log.files.hasRemovedFile())) await log.checkFiles();
    if (this.#hasFoundMissing) {
      for (const log of logs) await log.checkFiles();
      this.#hasFoundMissing = false;
    }
    this.#isChecking = false;
  }
}

/**
 * Whether the log has no segments or was closed cleanly: all records are synced, and the last `segment` can be appended
 * to.
 */
function isClean({ files, syncedNext: synced, next, segment }: OpenedLog): boolean {
  return files.all.length === 0 || (synced === next && segment !== undefined);
}

/** Syncs the segments that the previous process may have left unsynced. */
async function syncEnd(
  { files, syncedNext: synced }: OpenedLog,
  sync: (work: () => Promise<void>) => Promise<void>,
): Promise<void> {
  for (const segment of files.all) {
    if (files.endOf(segment) > synced) await sync(async () => (await files.writable(segment.name)).sync());
  }
  await files.syncDirectoryEntries();
  await files.closeAll();
}

/** Interval of the maintenance. It is short enough to notice a filling disk in time: 5 s at 50 MB/s are 250 MB. */
const maintenanceIntervalMs = 5000;

import { after, type CancelTimer } from '../../base/clock.js';
import { ClusterError } from '../../base/errors.js';
import type { LogLoss, LogOptions, Logs } from './log.js';
import { logDirectoryName, logNameOf } from './log-names.js';
import { resolveLogOptions, type ResolvedLogOptions } from './log-options.js';
import { type OpenedLog, openLog } from './open-log.js';
import { rewriteEnd } from './rewrite-end.js';
import { SegmentLog } from './segment-log.js';
import type { StorageContext } from './storage-context.js';

/**
 * Opens, recovers and tracks all logs of a data directory. One timer runs the periodic maintenance of all of them.
 *
 * A log is a directory of append-only files, called segments, whose records are numbered by sequence. Each opening
 * starts a new generation (`life`), so that a sequence that a crash lost and that is assigned again is not mistaken for
 * a duplicate.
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
      const scanned = this.#correctTime(
        await openLog({ name, folder: directory, files, logger, checksum }, options.damage),
        options,
      );
      if (scanned.loss !== undefined) this.#reportLoss(name, scanned.loss);
      const opened = isClean(scanned) ? scanned : await this.#recoverTail(name, scanned, options);
      // The start marker is a file that records where the log begins, so that the deletion of its oldest segments is
      // noticed. `opened.note` is its stored content, and `opened.lostFrom` is the first sequence of segments that it
      // shows to be missing. Only logs that skip corruption need a marker. The others know from their snapshots where
      // they must begin.
      if (options.damage === 'skip') opened.files.useStartMarker(opened.note, opened.lostFrom);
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
    // `rewriteEnd` copies the records from `from` on to a new segment and syncs it. It runs even if there is nothing to
    // copy: after a failed sync, the last generation may exist only in the page cache, and its number must never be
    // reused. `opened.synced`, the sequence before which all records are known to be synced, may point into a deleted
    // segment, so it is raised to the first existing one.
    const from = requiresSync ? Math.max(opened.synced, opened.files.all[0]?.first ?? 1) : opened.next;
    try {
      return await rewriteEnd(opened, { id: opened.id ?? newId(), from, checksum, sync });
    } catch (cause) {
      // The rewrite can fail on a full disk, for example. The old segments remain readable.
      logger.error('the end of a log could not be written again', { log: name, cause });
      await syncEnd(opened, sync);
      // Append to a new segment in a new generation: a sync of the old segment may have failed, and the attempt may
      // have left a file with the current generation.
      return { ...opened, segment: undefined, life: opened.life + 1 };
    }
  }

  /**
   * Corrects the time of the last append for a log with records that were copied from another log (`hasOrigins`). Their
   * age counts from their arrival, a time that a crash may have lost, so retention by age assumes that they have just
   * arrived. `ownMs` is the latest time that this node stored from its own clock. If the clock is behind it, the clock
   * is wrong and the stored times are used.
   */
  #correctTime(opened: OpenedLog, { retention }: ResolvedLogOptions): OpenedLog {
    const wallMs = this.#context.clock.wallMs();
    const { hasOrigins = false, ownMs = 0 } = opened;
    if (!hasOrigins) return opened;
    if (wallMs < ownMs) return { ...opened, timeMs: Math.max(opened.timeMs, ownMs) };
    return { ...opened, timeMs: retention.ageMs === undefined ? Math.min(opened.timeMs, wallMs) : wallMs };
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
      // When disk space is low, logs that allow it also drop their oldest records.
      log?.retain(disk.level === 'short' || disk.level === 'full');
      void log?.maintain();
      if (disk.level !== 'full') log?.retry();
    }
    if (!this.#isClosed) this.#scheduleMaintenance();
    if (!this.#isChecking) await this.#checkFiles();
  }

  /**
   * Checks two logs per call, round-robin, so that the cost does not grow with the number of idle logs, plus any log
   * with an unlinked open file. Files are rarely deleted alone, so if one is missing, all logs are checked.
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
function isClean({ files, synced, next, segment }: OpenedLog): boolean {
  return files.all.length === 0 || (synced === next && segment !== undefined);
}

/** Syncs the segments that the previous process may have left unsynced. */
async function syncEnd(
  { files, synced }: OpenedLog,
  sync: (work: () => Promise<void>) => Promise<void>,
): Promise<void> {
  for (const segment of files.all) {
    if (files.limitOf(segment) > synced) await sync(async () => (await files.writable(segment.name)).sync());
  }
  await files.syncDirectoryEntries();
  await files.closeAll();
}

/** Interval of the maintenance. It is short enough to notice a filling disk in time: 5 s at 50 MB/s are 250 MB. */
const maintenanceIntervalMs = 5000;

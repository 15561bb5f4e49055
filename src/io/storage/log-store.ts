import { after, type CancelTimer } from '../../base/clock.js';
import { ClusterError } from '../../base/errors.js';
import type { LogLoss, LogOptions, Logs } from './log.js';
import { logFolderName, logNameOf } from './log-names.js';
import { resolveLogOptions, type ResolvedLogOptions } from './log-options.js';
import { type OpenedLog, openLog } from './open-log.js';
import { rewriteEnd } from './rewrite-end.js';
import { SegmentLog } from './segment-log.js';
import type { StorageContext } from './storage-context.js';

/** All logs of a data folder. One timer serves them all. */
export class LogStore implements Logs {
  readonly #context: StorageContext;
  /** `undefined` while a log is being opened. */
  readonly #logs = new Map<string, SegmentLog | undefined>();
  #cancelLook: CancelTimer | undefined;
  #isClosed = false;
  /** Counts the logs that were checked for missing files. */
  #turn = 0;
  #isChecking = false;
  #hasFoundMissing = false;

  constructor(context: StorageContext) {
    this.#context = context;
    this.#lookLater();
  }

  async open(name: string, given: LogOptions = {}): Promise<SegmentLog> {
    const options = resolveLogOptions(given);
    const folder = `logs/${logFolderName(name)}`;
    this.#claim(name);
    try {
      const { files, logger, checksum } = this.#context;
      const found = this.#mendTime(await openLog({ name, folder, files, logger, checksum }, options.damage), options);
      if (found.loss !== undefined) this.#reportLoss(name, found.loss);
      const opened = isAtRest(found) ? found : await this.#makeSafe(name, found, options);
      // Other logs know from their snapshots where they must begin.
      if (options.damage === 'skip') opened.files.useNote(opened.note, opened.lostFrom);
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
    for (const { name: folder } of await this.#context.files.list('logs')) {
      const name = logNameOf(folder);
      if (name !== undefined && !name.startsWith('$')) names.push(name);
    }
    return names.toSorted();
  }

  async remove(name: string): Promise<void> {
    const folder = `logs/${logFolderName(name)}`;
    this.#claim(name);
    try {
      const { files } = this.#context;
      for (const { name: file } of await files.list(folder)) await files.remove(`${folder}/${file}`);
      await files.remove(folder);
      await files.syncFolder('logs');
    } finally {
      this.#logs.delete(name);
    }
  }

  /** Closes every log. Rejects with the first error, after all were closed. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelLook?.();
    const results = await Promise.allSettled([...this.#logs.values()].map(async (log) => log?.close()));
    const failed = results.find((result) => result.status === 'rejected');
    if (failed !== undefined) throw failed.reason;
  }

  #claim(name: string): void {
    if (this.#isClosed) throw new ClusterError('stopped', 'the data directory is closed');
    if (this.#logs.has(name)) throw new ClusterError('in-use', `log ${name} is open already`);
    this.#logs.set(name, undefined);
  }

  /**
   * The process that wrote the last records ended before it synced them. They may be read and passed on now, so they must stay; and what was cut off must
   * not come back.
   */
  async #makeSafe(name: string, opened: OpenedLog, { priority, durability }: ResolvedLogOptions): Promise<OpenedLog> {
    const { gate, checksum, newId, logger } = this.#context;
    const sync = (work: () => Promise<void>): Promise<void> => gate.run(priority, work);
    const isPromised = durability === 'synced';
    if (!isPromised) await syncEnd(opened, sync);
    // A new file even without records. After a failed sync the last life may be in memory only, and it must never be used again.
    // The batches that are left may know only of a sync in a file that is gone.
    const from = isPromised ? Math.max(opened.synced, opened.files.all[0]?.first ?? 1) : opened.next;
    try {
      return await rewriteEnd(opened, { id: opened.id ?? newId(), from, checksum, sync });
    } catch (cause) {
      // As on a full disk. The old files can still be read.
      logger.error('the end of a log could not be written again', { log: name, cause });
      await syncEnd(opened, sync);
      // New records go to a new file: a sync of the old one may have failed, and the attempt may have left a file with its life.
      return { ...opened, segment: undefined, life: opened.life + 1 };
    }
  }

  /**
   * The age of a record counts from its arrival. If a crash has taken that time, the record may have come a moment ago, but not in the future.
   * If the clock is behind a time that this node has stored itself, the clock is wrong, so the stored times count.
   */
  #mendTime(found: OpenedLog, { retention }: ResolvedLogOptions): OpenedLog {
    const wallMs = this.#context.clock.wallMs();
    const { hasOrigins = false, ownMs = 0 } = found;
    if (!hasOrigins) return found;
    if (wallMs < ownMs) return { ...found, timeMs: Math.max(found.timeMs, ownMs) };
    return { ...found, timeMs: retention.ageMs === undefined ? Math.min(found.timeMs, wallMs) : wallMs };
  }

  #reportLoss(name: string, loss: LogLoss): void {
    this.#context.metrics.cutEnds.add();
    this.#context.logger.info('the end of a log was incomplete and was cut off', { log: name, ...loss });
  }

  #lookLater(): void {
    const { clock } = this.#context;
    this.#cancelLook = clock.setTimer(after(clock.now(), lookPeriodMs), () => void this.#look());
  }

  /** What all logs need from time to time: retention, files that are not used closed, the space of the disk. */
  async #look(): Promise<void> {
    const { disk, logger } = this.#context;
    try {
      await disk.look();
    } catch (cause) {
      logger.error('the space of the disk is not known', { cause });
    }
    for (const log of this.#logs.values()) {
      log?.retain(disk.level === 'short' || disk.level === 'full');
      void log?.rest();
      if (disk.level !== 'full') log?.retry();
    }
    if (!this.#isClosed) this.#lookLater();
    if (!this.#isChecking) await this.#checkFiles();
  }

  /** Idle logs take turns, so that the work does not grow with their number. A file is seldom deleted alone, so after a find all are checked. */
  async #checkFiles(): Promise<void> {
    this.#isChecking = true;
    const logs = [...this.#logs.values()].filter((log) => log !== undefined);
    const due = new Set([logs[this.#turn % logs.length], logs[(this.#turn + 1) % logs.length]]);
    this.#turn += 2;
    for (const log of logs) if (due.has(log) || (await log.files.hasRemovedFile())) await log.checkFiles();
    if (this.#hasFoundMissing) {
      for (const log of logs) await log.checkFiles();
      this.#hasFoundMissing = false;
    }
    this.#isChecking = false;
  }
}

/** A log without records, or one that was closed cleanly. */
function isAtRest({ files, synced, next, segment }: OpenedLog): boolean {
  return files.all.length === 0 || (synced === next && segment !== undefined);
}

/** Syncs what a process may have left in its last segments. */
async function syncEnd(
  { files, synced }: OpenedLog,
  sync: (work: () => Promise<void>) => Promise<void>,
): Promise<void> {
  for (const segment of files.all) {
    if (files.limitOf(segment) > synced) await sync(async () => (await files.writable(segment.name)).sync());
  }
  await files.syncNames();
  await files.closeAll();
}

/** Short enough to see a disk fill up before it is full: 5 s at 50 MB/s are 250 MB. */
const lookPeriodMs = 5000;

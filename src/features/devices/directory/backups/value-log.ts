import { ClusterError } from '../../../../base/errors.ts';
import { Alarm } from '../../../../base/time/alarm.ts';
import type { DiskSpeed } from '../../../../io/storage/disk-watch.ts';
import type { Durability, Log, Logs, RecordBatch } from '../../../../io/storage/log.ts';
import { RecordCursor } from '../../../../io/storage/machine/record-cursor.ts';
import type { DirectoryWire } from '../device-record.ts';
import type { DirectoryUpdate } from '../directory-calls.ts';
import { type DirectoryContext, reportRetry } from '../directory-context.ts';
import { HeldUpdates } from './held-updates.ts';

/**
 * A log record. This node holds one set of updates (`HeldUpdates`) for each node that it backs up, and a record changes
 * one such set. It has the id of the set, the names of the devices to delete from it, and the encoded updates to add
 * afterwards.
 */
type Change = readonly [source: number, dropped: readonly string[], updates: Uint8Array];

/** The parts of the node's storage that the log uses. */
interface LogStorage {
  readonly logs: Logs;
  readonly readSpeed?: () => DiskSpeed;
}

/** Maximum number of devices in one batch. With the largest values, a batch has 4 MiB. */
export const devicesPerBatch = 256;

const logName = 'latest-values';
/** Format version, which is stored as the topic of each record. See docs/reference/formats.md. */
const format = '1';
/** Compaction delay. It bounds the log, and the time of its replay, to about a minute of reports. */
const compactionDelayMs = 60_000;
const readBytes = 0x4_0000;

/**
 * Write-ahead log of the latest values that this node holds in memory as a backup, until they are written to the
 * directory records of their devices. It lets them survive a crash, and is read only at startup. Once a minute, the
 * updates still in memory are rewritten to a new file and the older files are deleted. So neither a device record that
 * cannot be written nor a removed device keeps old files alive.
 */
export class ValueLog {
  /** Lists the sets of updates that a compaction must rewrite. `HeldValues` sets this callback. */
  listNeeded: () => readonly HeldUpdates[] = () => [];
  readonly wire: DirectoryWire;
  readonly #context: DirectoryContext;
  readonly #storage: LogStorage;
  readonly #log: Log;
  readonly #alarm: Alarm;
  /** The sets of updates that the replay at startup has recovered, by id. */
  readonly #recovered = new Map<number, HeldUpdates>();
  /** The id by which the log refers to each set of updates. */
  readonly #setIds = new WeakMap<HeldUpdates, number>();
  #lastSetId = 0;
  #isCompacting = false;
  #isProbing = false;

  private constructor(context: DirectoryContext, storage: LogStorage, log: Log, wire: DirectoryWire) {
    this.#context = context;
    this.#storage = storage;
    this.#log = log;
    this.wire = wire;
    this.#alarm = new Alarm(context.clock, () => void this.#compact());
  }

  /** Opens the log, and replays what a crash has left. Corrupt records are skipped. Rejects like `Logs.open`. */
  static async open(context: DirectoryContext, storage: LogStorage, wire: DirectoryWire): Promise<ValueLog> {
    const log = await storage.logs.open(logName, { durability: 'interval' });
    const values = new ValueLog(context, storage, log, wire);
    const reader = log.read(log.first);
    try {
      while (reader.position < log.end) {
        for (const batch of await reader.next(readBytes)) {
          if (batch.kind === 'records') values.#replay(batch);
          else context.logger.warn('a part of the log of latest values cannot be read: check the disk');
        }
      }
    } catch (error) {
      await log.close();
      throw error;
    }
    reader.close();
    return values;
  }

  /**
   * Hands over the updates recovered at startup, oldest first. From then on they stay in the log only through
   * `listNeeded`. A second call returns nothing.
   */
  takeRecovered(): readonly HeldUpdates[] {
    const recovered = [...this.#recovered.values()];
    this.#recovered.clear();
    if (recovered.length > 0) this.#scheduleCompaction();
    return recovered;
  }

  /**
   * Logs a change of one set of updates. With `synced`, it resolves when the change is synced to disk, and all changes
   * of one event loop turn share that sync. With `written`, it resolves after the write, and the sync follows within a
   * second. Rejects like `Log.append` and `Log.stored`.
   */
  async add(
    updateSet: HeldUpdates,
    dropped: readonly string[],
    updates: Uint8Array,
    durability: Durability = 'synced',
  ): Promise<void> {
    let setId = this.#setIds.get(updateSet);
    if (setId === undefined) this.#setIds.set(updateSet, (setId = this.#lastSetId += 1));
    this.#scheduleCompaction();
    await this.#append([setId, dropped, updates], durability);
    if (durability === 'synced' && !this.#isProbing && this.#isSpeedUncertain()) void this.#probeDisk();
  }

  /** Closes the log, and deletes it unless `isNeeded`. Never rejects. */
  async close(isNeeded: boolean): Promise<void> {
    this.#alarm.stop();
    try {
      await this.#log.close();
      if (!isNeeded) await this.#storage.logs.remove(logName);
    } catch (error) {
      this.#context.logger.debug('the log of latest values stays, and is read at the next start', { error });
    }
  }

  #append(change: Change, durability: Durability): Promise<void> {
    this.#log.append({ topic: format, value: this.wire.encode(change) });
    return this.#log.stored(durability);
  }

  #syncEmptyChange(): Promise<void> {
    return this.#append([0, [], this.wire.encode([])], 'synced');
  }

  #isSpeedUncertain(): boolean {
    return this.#storage.readSpeed?.().isUncertain === true;
  }

  /**
   * Syncs until one sync is fast or the disk counts as slow, which takes at most eight. A quiet node may sync nothing
   * but this log, and each measurement that it needs to find its disk slow would otherwise delay a report.
   */
  async #probeDisk(): Promise<void> {
    this.#isProbing = true;
    try {
      while (this.#isSpeedUncertain()) await this.#syncEmptyChange();
    } catch (error) {
      this.#context.logger.debug('the speed of the disk could not be measured', { error });
    }
    this.#isProbing = false;
  }

  #replay(batch: RecordBatch): void {
    const cursor = new RecordCursor();
    cursor.open(batch);
    while (cursor.move()) {
      if (cursor.topic !== format) {
        throw new ClusterError('incompatible', `the log ${logName} has format ${cursor.topic}: update this node`);
      }
      const [setId, dropped, updates] = this.wire.decode<Change>(cursor.value);
      const recovered: HeldUpdates = this.#recovered.get(setId) ?? new HeldUpdates(this.wire);
      this.#recovered.set(setId, recovered);
      this.#setIds.set(recovered, setId);
      this.#lastSetId = Math.max(this.#lastSetId, setId);
      for (const name of dropped) recovered.delete(name);
      for (const one of this.wire.decode<readonly DirectoryUpdate[]>(updates)) {
        recovered.set({ ...one, savedMs: one.savedMs ?? cursor.timeMs });
      }
    }
  }

  #scheduleCompaction(): void {
    this.#alarm.set(this.#context.clock.now() + compactionDelayMs);
  }

  async #compact(): Promise<void> {
    if (this.#isCompacting) {
      this.#scheduleCompaction();
      return;
    }
    this.#isCompacting = true;
    try {
      // Everything before this position can be deleted once the needed updates are rewritten.
      const { next } = this.#log;
      this.#log.endFile?.();
      // The last file of a log is never deleted. Append an empty change, so that a new file exists even if there is
      // nothing to rewrite.
      await this.#syncEmptyChange();
      for (const needed of this.listNeeded()) await this.#rewrite(needed);
      this.#log.trim(next);
    } catch (error) {
      reportRetry(this.#context, error);
      this.#scheduleCompaction();
    }
    this.#isCompacting = false;
  }

  async #rewrite(needed: HeldUpdates): Promise<void> {
    const names = [...needed.keys()];
    for (let at = 0; at < names.length; at += devicesPerBatch) {
      // Read each update just before writing it, or a stale one could replace a newer one in the log.
      const updates = names.slice(at, at + devicesPerBatch).flatMap((name) => needed.get(name) ?? []);
      await this.add(needed, [], this.wire.encode(updates));
    }
  }
}

/**
 * Opens and closes the directory in which a node stores everything that survives a restart. It holds append-only logs,
 * and the *state store*, a key-value store that is itself kept in the log `$state`. The *manifest* is a small file with
 * the format of the directory and the name of its node.
 */
import type { Clock } from '../../base/clock.ts';
import type { Logger } from '../../base/logger.ts';
import { createSerializer } from '../../base/time/serializer.ts';
import { manifestFileNames } from './machine/directory-manifest.ts';
import type { Checksum } from './machine/layout.ts';
import { bytesToHex } from './machine/log-id.ts';
import { TargetPool } from './machine/target-pool.ts';
import type { DiskSpace, Files } from './files.ts';
import type { Metrics } from '../metrics/api.ts';
import type { Secrets } from '../../base/secrets.ts';
import { checkManifest } from './check-manifest.ts';
import { type DiskHeadroom, type DiskSpeed, DiskWatch } from './disk-watch.ts';
import { LogScrubber } from './log-scrubber.ts';
import { LogStore } from './log-store.ts';
import { LengthMark, readLengthMark } from './state/length-mark.ts';
import { LogStateStore, stateFileBytes } from './state/log-state-store.ts';
import { type DirectoryPause, SnapshotFiles } from './snapshot-files.ts';
import { StorageMetrics } from './storage-metrics.ts';
import { SyncGate } from './sync-gate.ts';

export interface DataDirectoryDeps {
  readonly files: Files;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly secrets: Pick<Secrets, 'randomBytes'>;
  readonly checksum: Checksum;
  /** Name of the node that opens the directory. It is stored in the manifest. */
  readonly nodeName?: string;
}

/** An open data directory. */
export interface DataDirectory {
  readonly logs: LogStore;
  readonly state: LogStateStore;
  /** Describes what was found missing from the state store when it was opened, if anything. */
  readonly loss: string | undefined;
  /** Disk space as of the last poll, a few seconds ago. */
  readonly lastSpace: () => DiskSpace;
  /** True if no node has opened the directory before. */
  readonly isNew: boolean;
  /** Pauses all writes, for a backup. */
  readonly pause: () => DirectoryPause;
  /** Whether the disk is low on space, or worse. */
  readonly isLow: () => boolean;
  /**
   * Polls how many bytes can still be written before the disk is so full that logs delete old records or reject new
   * ones.
   */
  readonly readHeadroom: () => Promise<DiskHeadroom>;
  /** Returns how long the recent syncs of the disk took. */
  readonly readSpeed: () => DiskSpeed;
  /** Returns the size of the files of a log, without opening it. */
  readonly measureLog: (name: string) => Promise<number>;
  /** Flushes everything and releases the directory's lock. */
  close(): Promise<void>;
}

/**
 * Locks and opens a data directory, creating it if needed. Rejects with `in-use`, `incompatible`, `disk-full` or
 * `disk-failed`.
 */
export async function openDataDirectory(deps: DataDirectoryDeps): Promise<DataDirectory> {
  const files = new SnapshotFiles(deps.files);
  const { unlock, renewFolder: restoreDirectory } = await lockDirectory(files, deps);
  try {
    const isNew = await checkManifest(files, deps);
    const metrics = new StorageMetrics(deps.metrics);
    const disk = new DiskWatch(files, deps.logger, metrics, deps.nodeName);
    await disk.poll();
    const logs = new LogStore({
      ...deps,
      files,
      metrics,
      disk,
      // All logs share the `pool` of write buffers, and the `gate` that limits concurrent syncs.
      pool: new TargetPool(),
      gate: new SyncGate(),
      newId: () => bytesToHex(deps.secrets.randomBytes(16), 0, 16),
    });
    const { state, lengthMark, scrubber } = await openState(logs, { ...deps, files }, restoreDirectory);
    const close = (): Promise<void> => {
      scrubber.stop();
      return lengthMark.stop().then(() => closeDirectory(logs, state, unlock));
    };
    const diskReaders = { readHeadroom: () => disk.readHeadroom(), readSpeed: () => disk.speed };
    return {
      logs,
      state,
      loss: state.loss,
      pause: () => files.pause(),
      ...diskReaders,
      lastSpace: () => disk.space,
      measureLog: (name) => logs.measure(name),
      isNew,
      isLow: () => disk.level !== 'free',
      close,
    };
  } catch (error) {
    await unlock();
    throw error;
  }
}

/**
 * Locks the directory, and returns two functions. `unlock` releases the lock. `renewFolder` restores a directory that
 * someone has emptied while the node runs: if the manifest is gone, it takes the lock again and writes a new manifest.
 */
async function lockDirectory(
  files: Files,
  parts: DataDirectoryDeps,
): Promise<Record<'unlock' | 'renewFolder', () => Promise<void>>> {
  const serialize = createSerializer();
  let release: (() => Promise<void>) | undefined = await files.lock();
  let isUnlocked = false;
  const restore = async (): Promise<void> => {
    if (isUnlocked || (await files.list('')).some(({ name }) => name === manifestFileNames[0])) return;
    await release?.();
    release = undefined;
    release = await files.lock();
    await checkManifest(files, parts);
  };
  const unlock = async (): Promise<void> => {
    isUnlocked = true;
    await release?.();
  };
  return { unlock: () => serialize(unlock), renewFolder: () => serialize(restore) };
}

/**
 * Opens the state store with its two safeguards. The `LengthMark` records the end of the store's log in a separate
 * file, so that a lost tail is detected. The `LogScrubber` rereads the log in the background, and rewrites it if it is
 * corrupt.
 */
async function openState(
  logs: LogStore,
  { files, clock, logger }: DataDirectoryDeps,
  restoreDirectory: () => Promise<void>,
): Promise<{ readonly state: LogStateStore; readonly lengthMark: LengthMark; readonly scrubber: LogScrubber }> {
  try {
    // A change must not survive without the changes before it. With `damage: 'cut'`, a corrupt record in the unsynced
    // tail of the log therefore discards all later records too.
    const log = await logs.open('$state', { damage: 'cut', fileBytes: stateFileBytes });
    const recordedEnd = await readLengthMark(files);
    const state = await LogStateStore.open(log, logger, recordedEnd);
    const lengthMark = new LengthMark({ files, clock, logger, log, state }, recordedEnd);
    if (state.loss !== undefined) {
      logger.error('the stored state of this node is damaged: check the disk', { damage: state.loss });
      await lengthMark.mark();
    }
    const scrubber = new LogScrubber({
      clock,
      logger,
      log,
      subject: 'the stored state of this node',
      rewrite: () => state.rewrite(),
      isKnown: (gap) => state.hasLost(gap),
      restoreDirectory,
    });
    return { state, lengthMark, scrubber };
  } catch (error) {
    await logs.close();
    throw error;
  }
}

async function closeDirectory(logs: LogStore, state: LogStateStore, unlock: () => Promise<void>): Promise<void> {
  // Run every step, even if an earlier one fails.
  const results = [await settled(state.close()), await settled(logs.close()), await settled(unlock())];
  const failed = results.find(({ status }) => status === 'rejected');
  if (failed?.status === 'rejected') throw failed.reason;
}

async function settled(step: Promise<void>): Promise<PromiseSettledResult<void>> {
  const [result] = await Promise.allSettled([step]);
  return result;
}

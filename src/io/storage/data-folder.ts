import type { Clock } from '../../core/clock.js';
import { ClusterError } from '../../core/errors.js';
import type { Logger } from '../../core/logger.js';
import { bytesToText, textToBytes } from '../../core/text.js';
import { packageVersion } from '../../core/version.js';
import type { Checksum } from './machine/layout.js';
import { bytesToHex } from './machine/log-id.js';
import { TargetPool } from './machine/target-pool.js';
import type { Files } from './files.js';
import type { Metrics } from '../metrics/api.js';
import type { Secrets } from '../../core/secrets.js';
import { DiskWatch } from './disk-watch.js';
import { LogStore } from './log-store.js';
import { readWindow } from './read-window.js';
import { LengthMark, readLengthMark } from './state/length-mark.js';
import { LogStateStore, stateFileBytes } from './state/log-state-store.js';
import { StateCheck } from './state/state-check.js';
import { type FolderPause, SnapshotFiles } from './snapshot-files.js';
import { StorageMetrics } from './storage-metrics.js';
import { SyncGate } from './sync-gate.js';

/** What a data folder is opened with. */
export interface DataFolderParts {
  readonly files: Files;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly secrets: Pick<Secrets, 'randomBytes'>;
  readonly checksum: Checksum;
  /** The node that opens the folder. The folder remembers it. */
  readonly nodeName?: string;
}

/** The format of the folder as a whole: which files are where. The logs in it have versions of their own. */
export const folderFormat = 1;

/** An open data folder. */
export interface DataFolder {
  readonly logs: LogStore;
  readonly state: LogStateStore;
  /** What the opening has found to be missing in the state. */
  readonly loss: string | undefined;
  /** Holds all writes back, for a backup. */
  readonly pause: () => FolderPause;
  /** Stores everything and lets another process have the folder. */
  close(): Promise<void>;
}

/** What the format file says. */
interface FolderSign {
  readonly format: number;
  readonly writtenBy: string;
  readonly node: string | undefined;
}

/** Locks and opens a data folder, and makes it if it is new. Rejects with `in-use`, `incompatible`, `disk-full` or `disk-failed`. */
export async function openDataFolder(parts: DataFolderParts): Promise<DataFolder> {
  const files = new SnapshotFiles(parts.files);
  const unlock = await files.lock();
  try {
    await checkFormat(files, parts);
    const metrics = new StorageMetrics(parts.metrics);
    const disk = new DiskWatch(files, parts.logger, metrics, parts.nodeName);
    await disk.look();
    const logs = new LogStore({
      ...parts,
      files,
      metrics,
      disk,
      pool: new TargetPool(),
      gate: new SyncGate(),
      newId: () => bytesToHex(parts.secrets.randomBytes(16), 0, 16),
    });
    const { state, mark, check } = await openState(logs, { ...parts, files });
    const close = (): Promise<void> => {
      check.stop();
      return mark.stop().then(() => closeFolder(logs, state, unlock));
    };
    return { logs, state, loss: state.loss, pause: () => files.pause(), close };
  } catch (error) {
    await unlock();
    throw error;
  }
}

async function openState(
  logs: LogStore,
  { files, clock, logger }: DataFolderParts,
): Promise<{ readonly state: LogStateStore; readonly mark: LengthMark; readonly check: StateCheck }> {
  try {
    const log = await logs.open('$state', { damage: 'cut', fileBytes: stateFileBytes });
    const reached = await readLengthMark(files);
    const state = await LogStateStore.open(log, logger, reached);
    const mark = new LengthMark({ files, clock, logger, log, state }, reached);
    if (state.loss !== undefined) {
      logger.error('the stored state of this node is damaged: check the disk', { damage: state.loss });
      await mark.mark();
    }
    return { state, mark, check: new StateCheck({ clock, logger, log, state }) };
  } catch (error) {
    await logs.close();
    throw error;
  }
}

async function closeFolder(logs: LogStore, state: LogStateStore, unlock: () => Promise<void>): Promise<void> {
  // Each step runs, whatever becomes of the one before.
  const results = [await settled(state.close()), await settled(logs.close()), await settled(unlock())];
  const failed = results.find(({ status }) => status === 'rejected');
  if (failed?.status === 'rejected') throw failed.reason;
}

async function settled(step: Promise<void>): Promise<PromiseSettledResult<void>> {
  const [result] = await Promise.allSettled([step]);
  return result;
}

/** Refuses a folder of a newer release, and signs a new one. */
async function checkFormat(files: Files, parts: DataFolderParts): Promise<void> {
  const isKnown = (await files.list('')).some(({ name }) => name === formatFile);
  if (!isKnown) await sign(files, { format: folderFormat, writtenBy: packageVersion, node: parts.nodeName });
  // Each time: a power failure during the first start can keep the format file and lose this folder.
  await files.makeFolder('logs');
  // Logs sync names in their folders, not in this one; and a process that made it may have ended before it did.
  await files.syncFolder('');
  if (!isKnown) return;
  const found = await readFormat(files);
  const { format, writtenBy } = found;
  if (format <= folderFormat) return rememberName(files, found, parts);
  const text = `the data folder has format ${format}, written by scalebus ${writtenBy}; this is ${packageVersion}: use a newer release`;
  throw new ClusterError('incompatible', text, { details: { format, writtenBy } });
}

async function rememberName(files: Files, found: FolderSign, { nodeName, logger }: DataFolderParts): Promise<void> {
  if (nodeName === undefined || nodeName === found.node) return;
  if (found.node !== undefined) {
    const text =
      'this data folder belonged to a node of another name: strict data whose holders are all renamed does not answer until one has its old name again';
    logger.warn(text, { oldName: found.node });
  }
  try {
    await sign(files, { ...found, node: nodeName });
    await files.syncFolder('');
  } catch (cause) {
    // A node must start on a full disk, so that it can delete.
    logger.warn('the data folder could not note the name of this node: give the name at the next start', { cause });
  }
}

async function readFormat(files: Files): Promise<FolderSign> {
  const file = await files.open(formatFile, 'read');
  try {
    const text: unknown = JSON.parse(bytesToText(await readWindow(file, 0, 4096)));
    if (typeof text !== 'object' || text === null) throw new TypeError('no object');
    const [format, writtenBy] = [Reflect.get(text, 'format') as unknown, Reflect.get(text, 'writtenBy') as unknown];
    if (typeof format !== 'number') throw new TypeError('no format');
    const node: unknown = Reflect.get(text, 'node');
    return { format, writtenBy: String(writtenBy), node: typeof node === 'string' ? node : undefined };
  } catch (cause) {
    throw new ClusterError(
      'damaged',
      `${formatFile} in the data folder cannot be read; delete it if the folder is yours`,
      { cause },
    );
  } finally {
    await file.close();
  }
}

/** Written beside and renamed: a power failure leaves either no sign or a whole one. */
async function sign(files: Files, content: FolderSign): Promise<void> {
  const draft = `${formatFile}.new`;
  await files.remove(draft);
  const file = await files.open(draft, 'create');
  try {
    await file.write([textToBytes(`${JSON.stringify(content)}\n`)], 0);
    await file.sync();
  } finally {
    await file.close();
  }
  await files.rename(draft, formatFile);
}

const formatFile = 'scalebus.json';

import { chmod, readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { Logger } from '../../base/logger.js';

/** Folders with data are only for their owner, because they hold the keys of accounts and devices. */
export const folderMode = 0o700;
/** The same for files. */
export const fileMode = 0o600;

const setGroupBit = 0o2000;

/**
 * Takes the rights of other users from a data folder that exists already. The folder itself keeps them if it also holds other files, as a
 * home folder does; all data lies in `logs`. Warns if that stays readable.
 */
export async function makePrivate(root: string, logger: Logger): Promise<void> {
  if (process.platform === 'win32') return;
  // A mounted volume often belongs to another user. That does no harm while `logs` is closed.
  await Promise.allSettled([closeIfOnlyData(root)]);
  await close(join(root, 'logs')).catch((error: unknown) => {
    logger.warn('other users of this machine can read the data directory: give it the mode 700', { path: root, error });
  });
}

async function closeIfOnlyData(root: string): Promise<void> {
  if ((await readdir(root)).every((name) => /^(?:scalebus\.json|logs$|lock-|state-end)/.test(name))) await close(root);
}

async function close(folder: string): Promise<void> {
  const { mode } = await stat(folder);
  // This bit says that a group shares the folder on purpose, as with `fsGroup` in Kubernetes.
  const taken = (mode & setGroupBit) === 0 ? 0o077 : 0o007;
  if ((mode & taken) !== 0) await chmod(folder, mode & 0o7777 & ~taken);
}

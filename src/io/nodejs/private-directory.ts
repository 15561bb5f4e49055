import { chmod, readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { Logger } from '../../base/logger.ts';

/** Mode of data directories. Only the owner has access, because they hold the secrets of accounts and devices. */
export const directoryMode = 0o700;
/** Mode of data files and exports: only the owner can read and write them. */
export const fileMode = 0o600;

const setGroupBit = 0o2000;

/**
 * Removes other users' permissions from an existing data directory. All data is in `logs`, which is always restricted;
 * a warning is logged if that fails. The root is left unchanged if it also contains unrelated files, as a home
 * directory does.
 */
export async function makePrivate(root: string, logger: Logger): Promise<void> {
  if (process.platform === 'win32') return;
  // Ignore a failure: a mounted volume often belongs to another user, which is harmless as long as `logs` is
  // restricted.
  await Promise.allSettled([restrictIfOnlyData(root)]);
  await restrictAccess(join(root, 'logs')).catch((error: unknown) => {
    logger.warn('other users of this machine can read the data directory: give it the mode 700', { path: root, error });
  });
}

async function restrictIfOnlyData(root: string): Promise<void> {
  if ((await readdir(root)).every((name) => /^(?:scalebus\.json|logs$|lock-|state-end|console-token$)/.test(name))) {
    await restrictAccess(root);
  }
}

async function restrictAccess(directory: string): Promise<void> {
  const { mode } = await stat(directory);
  // The setgid bit means that a group shares the directory on purpose, as with `fsGroup` in Kubernetes.
  const removedBits = (mode & setGroupBit) === 0 ? 0o077 : 0o007;
  if ((mode & removedBits) !== 0) await chmod(directory, mode & 0o7777 & ~removedBits);
}

/** Workarounds for files on Windows: escaping of reserved names, and retries while a virus scanner holds a file. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { retryDelayMs } from '../../base/time/backoff.ts';
import { findSystemCode } from '../transport/transport-errors.ts';

/**
 * Matches the characters to escape: the first letter of a reserved device name, such as `aux` or `nul.x`, and a
 * trailing dot.
 */
const reserved = /^(?=(?:con|prn|aux|nul|com\d|lpt\d)(?:\.|$)).|(?<=.)\.$/g;

/**
 * Maps a path inside the data directory to its path on disk. On Windows, reserved names are percent-escaped, because
 * most programs there could not copy or delete such a file. If the file already exists in the other form, that one is
 * used, so a directory can come from any system or release.
 */
export function toDiskPath(root: string, path: string): string {
  return path.split('/').reduce((directory, name) => {
    const [plain, escaped] = [join(directory, name), join(directory, escapeName(name))];
    if (plain === escaped) return plain;
    const [preferred, other] = process.platform === 'win32' ? [escaped, plain] : [plain, escaped];
    return !existsSync(preferred) && existsSync(other) ? other : preferred;
  }, root);
}

/** Reverses the escaping of `toDiskPath` for one file name. */
export function fromDiskName(name: string): string {
  // The escapes are those of `a`, `c`, `l`, `n` and `p`, with which reserved names begin, and of a trailing dot.
  const unescaped = name.replace(/^%(?:6[13ce]|70)/, decodeURIComponent).replace(/(?<=.)%2e$/, '.');
  return escapeName(unescaped) === name ? unescaped : name;
}

function escapeName(name: string): string {
  return name.replaceAll(reserved, (found) => `%${found.charCodeAt(0).toString(16)}`);
}

/** Retry policy for blocked files. The delays add up to about three seconds. */
const retry = { backoffMs: 10, backoffMaxMs: 500, attempts: 12 };
const blockedCodes: ReadonlySet<unknown> = new Set(['EPERM', 'EACCES', 'EBUSY']);

/**
 * Retries `call` on Windows, which refuses to rename a file while a virus scanner reads it. On other systems these
 * errors are permanent.
 */
export async function retryWhileBlocked(
  call: () => Promise<void>,
  wait: (ms: number) => Promise<void> = pause,
): Promise<void> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await call();
    } catch (error) {
      const isBlocked = process.platform === 'win32' && blockedCodes.has(findSystemCode(error));
      if (!isBlocked || attempt === retry.attempts) throw error;
      await wait(retryDelayMs(retry, attempt - 1));
    }
  }
}

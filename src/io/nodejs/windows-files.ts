/** What the files of Windows need: other names for those that it reserves, and patience with virus scanners. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { retryDelayMs } from '../../base/time/backoff.js';
import { findSystemCode } from '../transport/transport-errors.js';

/** The first letter of the name of a device, such as `aux` or `nul.x`, and a dot at the end. */
const reserved = /^(?=(?:con|prn|aux|nul|com\d|lpt\d)(?:\.|$)).|(?<=.)\.$/g;

/**
 * The place of a path of the data folder on the disk. On Windows a reserved character is written as `%` and two digits, because most programs
 * there could not copy or delete the file. A file that exists in the other form stays in use, so a folder can come from any system or release.
 */
export function toDiskPath(root: string, path: string): string {
  return path.split('/').reduce((folder, name) => {
    const [plain, escaped] = [join(folder, name), join(folder, escapeName(name))];
    if (plain === escaped) return plain;
    const [usual, other] = process.platform === 'win32' ? [escaped, plain] : [plain, escaped];
    return !existsSync(usual) && existsSync(other) ? other : usual;
  }, root);
}

/** The name that `toDiskPath` was given for this one. */
export function fromDiskName(name: string): string {
  const plain = name.replace(/^%(?:6[13ce]|70)/, decodeURIComponent).replace(/(?<=.)%2e$/, '.');
  return escapeName(plain) === name ? plain : name;
}

function escapeName(name: string): string {
  return name.replaceAll(reserved, (found) => `%${found.charCodeAt(0).toString(16)}`);
}

/** The pauses add up to about three seconds. */
const retry = { backoffMs: 10, backoffMaxMs: 500, attempts: 12 };
const blockedCodes: ReadonlySet<unknown> = new Set(['EPERM', 'EACCES', 'EBUSY']);

/** Windows refuses to rename a file while a virus scanner reads it. Elsewhere these errors do not pass. */
export async function repeatWhileBlocked(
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

/** Where the token of a console without accounts comes from, and how it outlasts a restart (decision 201). */
import { randomBytes } from 'node:crypto';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileMode } from '../../io/nodejs/private-directory.ts';

/**
 * The variable by which a parent process hands the token to its nodes. The processes of a supervisor share one port,
 * and `scalebus dev` also restarts nodes that have no data directory.
 */
export const consoleTokenVariable = 'SCALEBUS_PROCESS_CONSOLE_TOKEN';

const fileName = 'console-token';

/** True if a string has the form of a console's token. */
export function isConsoleToken(text: string): boolean {
  return /^sbc_[\da-f]{32}$/.test(text);
}

/** Returns the token of the parent process, or else that of the data directory, or else a new one. */
export function chooseConsoleToken(data: string | undefined): string {
  const path = data === undefined ? undefined : join(data, fileName);
  const stored = path !== undefined && existsSync(path) ? readFileSync(path, 'utf8').trim() : '';
  const known = [process.env[consoleTokenVariable] ?? '', stored].find((text) => isConsoleToken(text));
  return known ?? `sbc_${randomBytes(16).toString('hex')}`;
}

export function hasConsoleToken(data: string | undefined): boolean {
  return data !== undefined && existsSync(join(data, fileName));
}

/** Writes the token into a data directory, or deletes it for `undefined`. Backups omit the file. */
export function storeConsoleToken(data: string, token: string | undefined): void {
  const path = join(data, fileName);
  // Delete first, because an existing file would retain its mode.
  rmSync(path, { force: true });
  if (token !== undefined) writeFileSync(path, `${token}\n`, { mode: fileMode, flag: 'wx' });
}

/** Returns the link that logs in. The token is in the fragment, which a browser sends to no server. */
export function toLoginUrl(consoleUrl: string, token: string): string {
  // Browsers refuse the addresses that stand for all interfaces.
  return `${consoleUrl.replace('//0.0.0.0:', '//127.0.0.1:').replace('//[::]:', '//[::1]:')}#token=${token}`;
}

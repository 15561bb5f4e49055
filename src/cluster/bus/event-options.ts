import { ClusterError } from '../../base/errors.ts';
import { headersBytesMax, headersMax, waitMaxMs } from '../../base/limits.ts';
import { checkNumber, optionError } from '../../base/option-checks.ts';
import { utf8Length } from '../../base/text.ts';
import type { PublishOptions } from './api.ts';
import { bypassHeader } from './bypass-mark.ts';

/** Names of the options that every published event may have. */
export const eventOptionNames: readonly (keyof PublishOptions)[] = ['key', 'headers', 'ttlMs', 'exceptGroups'];

/**
 * Validates the options in `eventOptionNames`. Throws `invalid-options`, or `too-large` beyond a limit of
 * `base/limits.ts`.
 */
export function checkEventOptions({ key, headers, ttlMs, exceptGroups }: PublishOptions): void {
  if (exceptGroups !== undefined && !Array.isArray(exceptGroups)) {
    throw optionError('exceptGroups', 'give a list of names', exceptGroups);
  }
  if (ttlMs !== undefined) checkNumber('ttlMs', ttlMs, 0, waitMaxMs);
  if (key !== undefined) checkKey(key);
  if (headers !== undefined) checkHeaders(headers);
}

function checkKey(key: string): void {
  if (typeof key !== 'string') throw optionError('key', 'give a string', key);
  if (!isWithinByteLimit(key)) throw new ClusterError('too-large', `key: at most ${headersBytesMax} bytes are allowed`);
}

function isWithinByteLimit(text: string): boolean {
  // UTF-8 needs at most three bytes per UTF-16 code unit, so most strings need no exact count.
  return text.length * 3 <= headersBytesMax || utf8Length(text) <= headersBytesMax;
}

function checkHeaders(headers: Readonly<Record<string, string>> | null): void {
  if (typeof headers !== 'object' || headers === null || Array.isArray(headers)) {
    throw optionError('headers', 'give an object of strings', headers);
  }
  if (headers[bypassHeader] !== undefined) {
    throw optionError('headers', 'give no header that the bus uses itself', bypassHeader);
  }
  checkHeaderStrings(headers);
}

/** Throws `invalid-options` for a header that is not a string, and `too-large` for more than a receiver accepts. */
export function checkHeaderStrings(headers: Readonly<Record<string, string>>): void {
  let count = 0;
  let bytes = 0;
  for (const name of Object.keys(headers)) {
    const text = headers[name];
    if (typeof text !== 'string') throw optionError(`headers.${name}`, 'give a string', text);
    count += 1;
    bytes += utf8Length(name) + utf8Length(text);
  }
  if (count > headersMax) {
    throw new ClusterError('too-large', `headers: at most ${headersMax} are allowed, not ${count}`);
  }
  if (bytes > headersBytesMax) {
    throw new ClusterError('too-large', `headers: at most ${headersBytesMax} bytes are allowed, not ${bytes}`);
  }
}

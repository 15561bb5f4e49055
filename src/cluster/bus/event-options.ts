import { ClusterError } from '../../base/errors.ts';
import { headersBytesMax, headersMax } from '../../base/limits.ts';
import { optionError } from '../../base/option-checks.ts';
import { utf8Length } from '../../base/text.ts';
import type { PublishOptions } from './api.ts';
import { bypassHeader } from './bypass-mark.ts';

/**
 * Checks the key and headers of an event. Throws `invalid-options`, or `too-large` beyond a limit of `base/limits.ts`.
 */
export function checkEventOptions({ key, headers }: PublishOptions): void {
  if (key !== undefined && !isWithinByteLimit(key)) {
    throw new ClusterError('too-large', `key: at most ${headersBytesMax} bytes are allowed`);
  }
  if (headers !== undefined) checkHeaders(headers);
}

function isWithinByteLimit(text: string): boolean {
  // UTF-8 needs at most three bytes per UTF-16 code unit, so most strings need no exact count.
  return text.length * 3 <= headersBytesMax || utf8Length(text) <= headersBytesMax;
}

function checkHeaders(headers: Readonly<Record<string, string>>): void {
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

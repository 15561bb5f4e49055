import { ClusterError } from './errors.ts';
import { findJsonError } from './json-data.ts';
import { describeGiven } from './option-checks.ts';
import { isWellFormed, utf8Length } from './text.ts';

/**
 * Throws `invalid-value` unless a user's name or key is a well-formed string of 1 to `bytesMax` bytes, which survives
 * being stored as UTF-8.
 */
export function checkName(what: string, name: unknown, bytesMax: number): void {
  if (typeof name === 'string' && name !== '' && utf8Length(name) <= bytesMax && isWellFormed(name)) return;
  throw new ClusterError(
    'invalid-value',
    `${what}: give a string of 1 to ${bytesMax} bytes, not ${describeGiven(name)}`,
  );
}

/** Returns a value as JSON. Throws `invalid-value` if JSON would change the value, and `too-large` above `bytesMax`. */
export function checkJson(what: string, value: unknown, bytesMax: number): string {
  const error = findJsonError(value);
  if (error !== undefined) {
    const pathSuffix = error.path === '' ? '' : ` (at ${error.path})`;
    throw new ClusterError('invalid-value', `${what} must be JSON: ${error.why}${pathSuffix}`);
  }
  const text = JSON.stringify(value);
  const bytes = utf8Length(text);
  if (bytes > bytesMax) throw new ClusterError('too-large', `${what} has ${bytes} bytes; the limit is ${bytesMax}`);
  return text;
}

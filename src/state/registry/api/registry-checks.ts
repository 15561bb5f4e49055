import { ClusterError } from '../../../base/errors.ts';
import { checkInteger, describeGiven } from '../../../base/option-checks.ts';
import { isWellFormed, utf8Length } from '../../../base/text.ts';
import { data } from '../../../config/kinds.ts';
import { methodOptions } from '../../../config/method-options.ts';
import type { RegistryCommit, RegistryWrite } from './registry-backend.ts';

const pathBytesMax = 700;
const valueBytesMax = 0x10_0000;
const commitBytesMax = 8_000_000;
/** The size of a write or a condition in addition to its strings. */
const overheadBytes = 16;
const pathPattern = /^(?:\/(?!\.\.?(?:\/|$))[^/\p{Cc}\p{Cs}]+)+$/u;
const commitOptions = methodOptions({ conditions: data(), writes: data() });

/** Throws unless the value is the path of a key. Returns its size. */
export function checkPath(path: unknown): number {
  const bytes = typeof path === 'string' ? utf8Length(path) : 0;
  if (bytes > pathBytesMax) throw tooLarge('a path', bytes, pathBytesMax);
  if (typeof path === 'string' && pathPattern.test(path)) return bytes;
  throw invalid(`give a path such as /config/limits, with a name after each slash, not ${describeGiven(path)}`);
}

/** Like `checkPath`, but also allows `/`. */
export function checkRoot(path: unknown): void {
  if (path !== '/') checkPath(path);
}

/**
 * The path for a name that a program chose, such as the name of a lock. A slash in the name does not begin another
 * level.
 */
export function nameToPath(root: string, name: unknown): string {
  if (typeof name !== 'string' || name === '') throw invalid(`give a name, not ${describeGiven(name)}`);
  const path = `${root}/${name.replaceAll(/[%/\p{Cc}]/gu, encodeURIComponent).replace(/^\./, '%2E')}`;
  checkPath(path);
  return path;
}

/** Validates a commit. Throws `invalid-value`, `invalid-options` or `too-large`. */
export function checkCommit(commit: RegistryCommit): void {
  commitOptions.read('registry.commit', commit);
  const { conditions = [], writes } = commit;
  if (![conditions, writes].every((list) => Array.isArray(list))) throw invalid('writes and conditions must be lists');
  let bytes = 0;
  for (const { path, revision } of conditions) {
    bytes += checkPath(path) + overheadBytes;
    checkInteger('the revision of a condition', revision, 0, Number.MAX_SAFE_INTEGER);
  }
  for (const write of writes) bytes += checkPath(write.path) + checkWrite(write) + overheadBytes;
  if (bytes > commitBytesMax) throw tooLarge('a commit', bytes, commitBytesMax);
  if (writes.length > 1 && new Set(writes.map(({ path }) => path)).size < writes.length) {
    throw invalid('a commit may write each path only once');
  }
}

function checkWrite(write: RegistryWrite): number {
  if (write.type === 'delete') return 0;
  const { type, value, session = '' }: { type: unknown; value: unknown; session?: unknown } = write;
  if (type !== 'put') throw invalid(`the type of a write is 'put' or 'delete', not ${describeGiven(type)}`);
  if (typeof session !== 'string') throw invalid('give the id of the session');
  if (typeof value !== 'string' || !isWellFormed(value)) {
    throw invalid(`the value of ${write.path} must be a well-formed text: use JSON.stringify() for other data`);
  }
  const bytes = utf8Length(value);
  if (bytes > valueBytesMax) throw tooLarge(`the value of ${write.path}`, bytes, valueBytesMax);
  return bytes + session.length;
}

function invalid(message: string): ClusterError {
  return new ClusterError('invalid-value', message);
}

function tooLarge(what: string, bytes: number, bytesMax: number): ClusterError {
  return new ClusterError('too-large', `${what} has ${bytes} bytes; the registry takes at most ${bytesMax}`);
}

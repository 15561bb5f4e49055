import { isErrorCode, mayHaveRun, readField } from './errors.ts';

/**
 * How a failure may be retried:
 * - `not-executed`: the work never started, so any work may be retried.
 * - `unknown`: the work may have run, so only idempotent work may be retried.
 * - `final`: a retry would not help.
 */
export type FailureClass = 'not-executed' | 'unknown' | 'final';

const failoverCodes: ReadonlySet<unknown> = new Set(['unavailable', 'not-executed', 'no-responders', 'link-lost']);
const overloadCodes: ReadonlySet<unknown> = new Set(['overloaded', 'deadline-exceeded']);
const badMessageCodes: ReadonlySet<unknown> = new Set(['invalid-value', 'invalid-topic', 'too-large']);

/** True if the error means that a node is unreachable or a leader is moving. */
export function isFailover(error: unknown): boolean {
  return failoverCodes.has(readField(error, 'code'));
}

/** True if the other side is full or slow, so that a retry can make it worse. */
export function isOverload(error: unknown): boolean {
  return overloadCodes.has(readField(error, 'code'));
}

/**
 * True if the same request may succeed later. `stopped` counts only if a remote node has stopped (the error then has a
 * `node` field), and not if this node has.
 */
export function isTransient(error: unknown): boolean {
  const code = readField(error, 'code');
  if (code === 'stopped') return readField(error, 'node') !== undefined;
  return code === 'quorum-lost' || isFailover(error) || isOverload(error);
}

/** True if the message itself caused the error. Senders that must lose nothing retry every other error. */
export function isBadMessage(error: unknown): boolean {
  return badMessageCodes.has(readField(error, 'code'));
}

/**
 * Classifies an error for retries. The error's `ran` flag, which says whether a handler was entered, takes precedence
 * over the code, because a handler may fail with any code after it has changed something.
 */
export function classifyFailure(error: unknown): FailureClass {
  const code = String(readField(error, 'code'));
  if (!isErrorCode(code) || !isTransient(error)) return 'final';
  return (readField(error, 'ran') ?? mayHaveRun(code)) === false ? 'not-executed' : 'unknown';
}

import { isErrorCode, mayHaveRun, readField } from './errors.js';

/** Any work may be retried after `not-executed`, only idempotent work after `unknown`, and none after `final`. */
export type FailureClass = 'not-executed' | 'unknown' | 'final';

const failoverCodes: ReadonlySet<unknown> = new Set(['unavailable', 'not-executed', 'no-responders', 'link-lost']);
const overloadCodes: ReadonlySet<unknown> = new Set(['overloaded', 'deadline-exceeded']);
const badMessageCodes: ReadonlySet<unknown> = new Set(['invalid-value', 'invalid-topic', 'too-large']);

/** A node is away, or a leader moves. */
export function isFailover(error: unknown): boolean {
  return failoverCodes.has(readField(error, 'code'));
}

/** The other side is full or slow, so a retry can make it worse. */
export function isOverload(error: unknown): boolean {
  return overloadCodes.has(readField(error, 'code'));
}

/** The same request may succeed later. A node that stops counts only if it is the one that was called. */
export function isTransient(error: unknown): boolean {
  const code = readField(error, 'code');
  if (code === 'stopped') return readField(error, 'node') !== undefined;
  return code === 'quorum-lost' || isFailover(error) || isOverload(error);
}

/** The message itself is at fault. Senders that must lose nothing retry every other error. */
export function isBadMessage(error: unknown): boolean {
  return badMessageCodes.has(readField(error, 'code'));
}

/** `ran` counts before the code, because a handler may fail with any code after it has changed something. */
export function classifyFailure(error: unknown): FailureClass {
  const code = String(readField(error, 'code'));
  if (!isErrorCode(code) || !isTransient(error)) return 'final';
  return (readField(error, 'ran') ?? mayHaveRun(code)) === false ? 'not-executed' : 'unknown';
}

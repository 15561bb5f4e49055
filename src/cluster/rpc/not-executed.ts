import { ClusterError, markAsNotRun } from '../../base/errors.ts';

/**
 * Marks the errors of `notExecuted`. The symbol is global, because a program may have loaded this package twice. It is
 * not sent, so the error of a nested call never has it.
 */
const notExecutedMarker = Symbol.for('scalebus.not-executed');

/**
 * The error by which the handler of a `call`, or of a `stream` before its first item, says that it has changed nothing.
 * Its idempotency key is free again, and `mayHaveRun` is false for its caller.
 * A `ClusterError` keeps its code, and any other cause becomes `unavailable`.
 */
export function notExecuted(cause: unknown): ClusterError {
  return Object.defineProperty(markAsNotRun(ClusterError.from(cause, 'unavailable')), notExecutedMarker, {
    value: true,
  });
}

/**
 * Returns true if `notExecuted` created the error. Checking `ran: false` is not enough, because a handler may rethrow
 * such an error after it has changed something.
 */
export function isNotExecuted(thrown: unknown): boolean {
  return typeof thrown === 'object' && thrown !== null && notExecutedMarker in thrown;
}

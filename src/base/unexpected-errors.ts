/**
 * Recognizes an *unexpected* error: a `ClusterError` that only wraps what a handler has thrown, and so repeats a message
 * that nobody wrote for the caller. It is recognized by its `cause`, which every copy of an error keeps. See
 * docs/decisions/0203-errors-for-outsiders.md.
 */
import { toErrorRecord } from './error-record.ts';
import { type ClusterError, errorText, isError, readField, withoutCode } from './errors.ts';
import { hashText, mixHash } from './hash.ts';

/** What a node says about an error that it sends to another node. */
export interface Expectation {
  /** Set if the error was thrown on purpose, although it looks like a wrapper. */
  readonly deliberate?: true;
  /** The id under which the stack of an unexpected error is logged. */
  readonly logId?: string;
}

/** An unexpected error. It has no `logId` if no node has logged a stack under one. */
export interface Unexpected {
  readonly logId: string | undefined;
}

/** The codes under which scalebus wraps what other code has thrown. */
export const wrapperCodes: ReadonlySet<string> = new Set(['remote', 'handler-failed', 'internal']);

/** The name of the cause that only carries the stack of a received error. */
export const remoteStackName = 'RemoteError';

/** The causes that are known to be unexpected, whatever the code and message of their error. */
const knownCauses = new WeakMap<object, Unexpected>();

/** Records that the schema of an input has thrown. The code of that error is `invalid-value`, which is no wrapper. */
export function noteSchemaBug(thrown: unknown): void {
  if (!isError(thrown) || readField(thrown, 'name') === 'ClusterError') return;
  knownCauses.set(thrown, { logId: findLogId(thrown) });
}

export function findUnexpected(error: ClusterError): Unexpected | undefined {
  const { code, cause } = error;
  const known = typeof cause === 'object' && cause !== null ? knownCauses.get(cause) : undefined;
  if (known !== undefined || cause === undefined || !wrapperCodes.has(code)) return known;
  const isWrapper =
    readField(cause, 'name') !== remoteStackName && errorText(error).endsWith(withoutCode(errorText(cause)));
  return isWrapper ? { logId: findLogId(cause) } : undefined;
}

/**
 * Derives the log id of a thrown value from its stack. A bug that repeats keeps its id, so the id finds the stack
 * although the log has it only once a minute. The message is left out, because its hash would confirm a guess.
 */
export function findLogId(thrown: unknown): string | undefined {
  const { name, stack } = toErrorRecord(thrown);
  // The frames of Node.js depend on the phase of the event loop in which the handler resumed.
  return stack === undefined ? undefined : toLogId(name + stack.replaceAll(/\n.*[ (]node:.*/g, ''));
}

export function toLogId(text: string): string {
  return (mixHash(hashText(text)) >>> 0).toString(16).padStart(8, '0');
}

/** The message that an outsider gets. */
export function describeUnexpected(logId: string | undefined): string {
  return `an unexpected error occurred${logId === undefined ? '' : ` (log id ${logId})`}`;
}

export function toExpectation(error: ClusterError): Expectation {
  const unexpected = findUnexpected(error);
  if (unexpected === undefined) return mayBeWrapper(error.code, error.details) ? { deliberate: true } : {};
  return unexpected.logId === undefined ? {} : { logId: unexpected.logId };
}

/**
 * Returns the `cause` for a received error, and remembers by it whether the error is unexpected. `fields` is the error as
 * it was sent. Other RSocket servers send no `Expectation`, so an error is unexpected unless something says otherwise.
 */
export function toReceivedCause(code: string, message: string, fields: unknown, sent?: Error): object | undefined {
  const isDeliberate = !mayBeWrapper(code, readField(fields, 'details')) || readField(fields, 'deliberate') === true;
  const logId = readField(fields, 'logId');
  if (isDeliberate && logId === undefined) return sent;
  // Nothing is sent if the handler has thrown no `Error`, and a local caller then gets none either.
  const cause = sent ?? { message };
  knownCauses.set(cause, { logId: typeof logId === 'string' && /^[\da-f]{8}$/.test(logId) ? logId : undefined });
  return cause;
}

/** A wrapper has no details, except for the note that it is a stored response. */
function mayBeWrapper(code: string, details: unknown): boolean {
  return wrapperCodes.has(code) && (details === undefined || readField(details, 'idempotency') === 'replayed');
}

/**
 * The codes of all errors. Programs switch on the code, people read the message. `mayHaveRun` says whether the work may have been
 * carried out. The reference of errors is made from this list.
 *
 * - `invalid-options`: An option is invalid. The message names it.
 * - `address-in-use`: Another program uses the port. Stop it or use another port.
 * - `insecure-address`: The address can be reached from other machines. Set a key, TLS or `insecure: true`.
 * - `name-taken`: Another live node has this name. Use another name.
 * - `join-failed`: No seed answered in time. Check the seeds.
 * - `not-started`: The node is not started. Call `await node.start()` first.
 * - `stopped`: This node has stopped, or the node serving a streaming call is shutting down. Do not use a node after `stop`; restart the streaming call.
 * - `invalid-topic`: The message says what is wrong with the topic or pattern.
 * - `invalid-value`: The value cannot be serialized, or a schema rejected it: see `details`. If a schema rejected an output, `ran` is true.
 * - `too-large`: Something exceeds a limit, which the message names. If the response was too large, `ran` is true.
 * - `group-conflict`: Subscriptions of one group have different strategies or reliability. Use the same for all.
 * - `no-responders`: No node currently serves it. Retry later.
 * - `not-found`: There is no such node, service, method, instance or tag. Correct the name.
 * - `incompatible`: The other side has another contract or wire version: upgrade one side. Or a node lacks the data key.
 * - `unavailable`: The peer cannot be reached or refuses work for now. Try another one.
 * - `overloaded`: A queue or a limit is full, or too many calls failed. Retry with backoff.
 * - `not-executed`: The work never started, so any method is safe to retry.
 * - `link-lost`: The connection closed during the work. Retry only idempotent work.
 * - `deadline-exceeded`: The operation timed out. Retry only idempotent work.
 * - `cancelled`: The caller has cancelled the work. Do not retry it.
 * - `unauthorized`: A key, a certificate or an access rule refused the work. Use other credentials.
 * - `rejected`: The peer refuses this link or stream. See the message.
 * - `protocol`: The peer broke the protocol, and the link is closed. Please report it.
 * - `remote`: The handler on the other side ran and failed. `cause` and `details` describe its error.
 * - `handler-failed`: A handler in this process ran and failed. See `cause`.
 * - `call-depth`: The chain of calls is longer than the limit. There is a loop.
 * - `gap`: Events were lost before this point, and the subscription has asked to fail in that case.
 * - `overflow`: The reader of a subscription or an Observable was too slow. Later items are lost.
 * - `quorum-lost`: Too few of the known members can be reached. Try again when they are back.
 * - `conflict`: Another writer was faster. Read the current state and retry.
 * - `compacted`: The registry no longer knows the changes after a revision. Watch again without `afterRevision`.
 * - `in-use`: Another process has the data directory, or the log is open already. Stop the other user.
 * - `disk-full`: The disk, or a limit of the log, is full. Free space or raise the limit.
 * - `disk-failed`: The file system reported an error. See `cause` and check the disk.
 * - `damaged`: Stored or received data is corrupt. Restore a backup only if no intact replica or original is left.
 * - `internal`: This is a bug in scalebus. Please report it.
 */
export type ErrorCode =
  | 'invalid-options'
  | 'address-in-use'
  | 'insecure-address'
  | 'name-taken'
  | 'join-failed'
  | 'not-started'
  | 'stopped'
  | 'invalid-topic'
  | 'invalid-value'
  | 'too-large'
  | 'group-conflict'
  | 'no-responders'
  | 'not-found'
  | 'incompatible'
  | 'unavailable'
  | 'overloaded'
  | 'not-executed'
  | 'link-lost'
  | 'deadline-exceeded'
  | 'cancelled'
  | 'unauthorized'
  | 'rejected'
  | 'protocol'
  | 'remote'
  | 'handler-failed'
  | 'call-depth'
  | 'gap'
  | 'overflow'
  | 'quorum-lost'
  | 'conflict'
  | 'compacted'
  | 'in-use'
  | 'disk-full'
  | 'disk-failed'
  | 'damaged'
  | 'internal';

/** The optional fields of an error, besides its code and message. */
export interface ErrorContext {
  /** The original error. */
  readonly cause?: unknown;
  /** Data for programs: paths that a schema refused, limits, node names. Sent to the caller with the error. */
  readonly details?: unknown;
  /** The node where it happened, when that is another one. */
  readonly node?: string;
  /** Whether a handler was entered, when that is known. @defaultValue as the code says */
  readonly ran?: boolean;
}

/** The only error class of this package. The message reads `[code] what happened, with the values`. */
export class ClusterError extends Error {
  readonly code: ErrorCode;
  // These fields are only declared, so that Node does not print them when they are not set.
  declare readonly details: unknown;
  declare readonly node: string | undefined;
  /** Whether a handler was entered, when the other side said so. A handler may fail with any code. */
  declare readonly ran: boolean | undefined;

  constructor(code: ErrorCode, message: string, context: ErrorContext = {}) {
    super(`[${code}] ${message}`, context.cause === undefined ? undefined : { cause: context.cause });
    this.name = 'ClusterError';
    this.code = code;
    if (context.details !== undefined) this.details = context.details;
    if (context.node !== undefined) this.node = context.node;
    if (context.ran !== undefined) this.ran = context.ran;
  }

  /** Returns `cause` itself when it is a ClusterError, else a new error with `cause` as its cause. Never throws, whatever `cause` is. */
  static from(cause: unknown, code: ErrorCode): ClusterError {
    return toClusterError(cause, code);
  }
}

/**
 * This function is outside of the class because bundlers rename a class whose body names it, and Node prints that name with each error.
 */
function toClusterError(cause: unknown, code: ErrorCode): ClusterError {
  if (cause instanceof ClusterError) return cause;
  return convertForeignClusterError(cause) ?? new ClusterError(code, readOwnMessage(cause), { cause });
}

/**
 * Converts a `ClusterError` of another copy of this package. A program may load it twice, say by `import` and in a
 * bundle, and each copy then has its own class.
 */
function convertForeignClusterError(cause: unknown): ClusterError | undefined {
  if (readField(cause, 'name') !== 'ClusterError') return undefined;
  const code = readField(cause, 'code');
  if (typeof code !== 'string' || !isErrorCode(code)) return undefined;
  const node = readField(cause, 'node');
  const ran = readField(cause, 'ran');
  return new ClusterError(code, withoutCode(readOwnMessage(cause)), {
    cause,
    details: readField(cause, 'details'),
    ...(typeof node === 'string' ? { node } : {}),
    ...(typeof ran === 'boolean' ? { ran } : {}),
  });
}

/** Returns a copy of the error that states that the work did not begin. */
export function markAsNotRun(error: ClusterError): ClusterError {
  return withRan(error, false);
}

/** Returns the error, or a copy that states that the work has begun, so that `mayHaveRun` is true whatever the code. */
export function markAsMayHaveRun(error: ClusterError): ClusterError {
  return mayHaveRun(error) ? error : withRan(error, true);
}

function withRan(error: ClusterError, ran: boolean): ClusterError {
  const { code, cause, details, node } = error;
  return new ClusterError(code, withoutCode(error.message), {
    cause,
    details,
    ran,
    ...(node === undefined ? {} : { node }),
  });
}

/**
 * The message of a thrown value, or the value as a string if it has none. Never throws.
 *
 * When all addresses of a host refuse a connection, Node.js throws an `AggregateError` with an empty message. For such
 * an error, and for a `ClusterError` that only wraps one, the result has the messages of its errors.
 */
export function errorText(thrown: unknown): string {
  const message = readOwnMessage(thrown);
  if (withoutCode(message) !== '') return message;
  return message + joinAggregatedMessages(message === '' ? thrown : readField(thrown, 'cause'));
}

/** Like `errorText`, but also adds the messages of its errors to an `AggregateError` that has a message. */
export function errorToLogText(thrown: unknown): string {
  const message = readField(thrown, 'name') === 'AggregateError' ? readOwnMessage(thrown) : '';
  const aggregated = message === '' ? '' : joinAggregatedMessages(thrown);
  return aggregated === '' ? errorText(thrown) : `${message}: ${aggregated}`;
}

/** Maximum number of the errors of an `AggregateError` whose messages are shown. */
const aggregatedErrorsMax = 10;

function joinAggregatedMessages(thrown: unknown): string {
  const errors = readField(thrown, 'errors');
  return Array.isArray(errors) ? errors.slice(0, aggregatedErrorsMax).map(readOwnMessage).join('; ') : '';
}

function readOwnMessage(thrown: unknown): string {
  const message = readField(thrown, 'message');
  if (typeof message === 'string') return message;
  try {
    return String(thrown);
  } catch {
    // An object without `toString`, such as one without a prototype.
    return 'a value without a message was thrown';
  }
}

/** Reads a field of something that user code threw or returned: `undefined` when it has none, or when reading it throws. */
export function readField(value: unknown, name: string): unknown {
  if (typeof value !== 'object' || value === null) return undefined;
  try {
    return Reflect.get(value, name);
  } catch {
    // Treat a getter that throws as a missing field.
    return undefined;
  }
}

/** Says whether a value is an Error, whichever realm made it. */
export function isError(value: unknown): value is Error {
  if (value instanceof Error) return true;
  return typeof value === 'object' && value !== null && typeof readField(value, 'stack') === 'string';
}

/** The message of an error without the code in front, for use under another code. */
export function withoutCode(message: string): string {
  return message.replace(/^\[[a-z-]+\] /, '');
}

/** True if failed work may have been carried out. It uses the error's `ran` if that is set, and otherwise the code. */
export function mayHaveRun(failure: ErrorCode | ClusterError): boolean {
  if (typeof failure === 'string') return mayHaveRunCodes.has(failure);
  return failure.ran ?? mayHaveRunCodes.has(failure.code);
}

/** Codes after which the work may have had effects. With any other code, the work is taken not to have started. */
const mayHaveRunCodes: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'link-lost',
  'deadline-exceeded',
  'cancelled',
  'protocol',
  'remote',
  'handler-failed',
  'stopped',
  'overflow',
  'disk-failed',
  'internal',
]);

/** True if a string from the wire is a code that this build knows. Later builds may send others. */
export function isErrorCode(code: string): code is ErrorCode {
  return allCodes.has(code);
}

const allCodes: ReadonlySet<string> = new Set<ErrorCode>([
  'invalid-options',
  'address-in-use',
  'insecure-address',
  'name-taken',
  'join-failed',
  'not-started',
  'stopped',
  'invalid-topic',
  'invalid-value',
  'too-large',
  'group-conflict',
  'no-responders',
  'not-found',
  'incompatible',
  'unavailable',
  'overloaded',
  'not-executed',
  'link-lost',
  'deadline-exceeded',
  'cancelled',
  'unauthorized',
  'rejected',
  'protocol',
  'remote',
  'handler-failed',
  'call-depth',
  'gap',
  'overflow',
  'quorum-lost',
  'conflict',
  'compacted',
  'in-use',
  'disk-full',
  'disk-failed',
  'damaged',
  'internal',
]);

/**
 * The codes of all errors. Programs switch on the code, people read the message. The list says for each code who causes it, whether the
 * work may have been carried out, and what to do.
 *
 * - `invalid-options`: the program; did not run; correct the option that the message names.
 * - `address-in-use`: the machine; did not run; use another port or stop the other program.
 * - `insecure-address`: the program; did not run; set a key, TLS or `insecure: true`.
 * - `name-taken`: another live node has this name; did not run; use another name.
 * - `join-failed`: no seed answered in time; did not run; check the seeds. With the option for it the node keeps trying.
 * - `not-started`: the program; did not run; start the node first.
 * - `stopped`: the program; *may have run* when the node stopped during the work; do not use a node after `stop`.
 * - `invalid-topic`: the caller; did not run; the message says what is wrong with the topic or pattern.
 * - `invalid-value`: the caller; did not run; the value is not data, or a schema refused it: `details` list the paths.
 * - `too-large`: the caller; did not run; the message names the limit. With `ran`, the answer was too large.
 * - `group-conflict`: a subscription of the same group has another strategy or reliability; did not run; use the same for all.
 * - `no-responders`: no node serves it now; did not run; try later.
 * - `not-found`: there is no such node, service, method or instance; did not run; correct the name.
 * - `incompatible`: the other side has another contract or wire version; did not run; upgrade one side.
 * - `unavailable`: the peer cannot be reached or refuses work for now; did not run; try another one.
 * - `overloaded`: a queue or a limit is full, or a breaker is open; did not run; try later and less often.
 * - `not-executed`: the peer said, or the link proves, that the work did not start; did not run; safe to repeat, whatever the method.
 * - `link-lost`: the link ended during the work; *may have run*; repeat only idempotent work.
 * - `deadline-exceeded`: time is up; *may have run*; repeat only idempotent work.
 * - `cancelled`: the caller; *may have run*; do not repeat.
 * - `unauthorized`: a key, certificate or access rule refused; did not run; use other credentials.
 * - `rejected`: the peer refuses this link or stream; did not run; see the message.
 * - `protocol`: the peer broke the protocol; *may have run*; the link is closed; please report it.
 * - `remote`: the handler on the other side failed; *ran*; `cause` and `details` have what it said.
 * - `handler-failed`: a handler in this process failed; *ran*; see `cause`.
 * - `call-depth`: the chain of calls is longer than the limit; did not run; there is a loop.
 * - `gap`: events were lost before this point and the subscription asked to fail for it.
 * - `overflow`: a subscription or an Observable with overflow `error` was too slow; *ran*; later items are lost.
 * - `quorum-lost`: too few of the known members can be reached; did not run; try again when they are back.
 * - `conflict`: another writer was faster; did not run; read what is there, and decide again.
 * - `compacted`: the registry no longer knows the changes after a revision; did not run; watch again, with a snapshot.
 * - `in-use`: another process has the data folder, or this one has the log open; did not run; stop the other user.
 * - `disk-full`: the disk, or a limit of the log, is full; did not run; free space or raise the limit.
 * - `disk-failed`: the file system reported a fault; *may have run*; see the cause, and check the disk.
 * - `damaged`: stored data is damaged, and its owner may not go on without it; did not run; restore it from a copy.
 * - `internal`: a fault of this package; *may have run*; please report it.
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

/** What an error may have beside its code and message. */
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
  // Only declared, so that Node does not print them when they are not set.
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
  return fromOtherCopy(cause) ?? new ClusterError(code, errorText(cause), { cause });
}

/** A program may have loaded this package twice, say by `import` and by a bundle: then each copy has its own class. */
function fromOtherCopy(cause: unknown): ClusterError | undefined {
  if (readField(cause, 'name') !== 'ClusterError') return undefined;
  const code = readField(cause, 'code');
  if (typeof code !== 'string' || !isErrorCode(code)) return undefined;
  const node = readField(cause, 'node');
  const ran = readField(cause, 'ran');
  return new ClusterError(code, withoutCode(errorText(cause)), {
    cause,
    details: readField(cause, 'details'),
    ...(typeof node === 'string' ? { node } : {}),
    ...(typeof ran === 'boolean' ? { ran } : {}),
  });
}

/** Returns the same error with the statement that the work did not begin. */
export function notRun(error: ClusterError): ClusterError {
  return withRan(error, false);
}

/** Returns the same error with the statement that the work has begun, so that `mayHaveRun` is true whatever the code. */
export function begun(error: ClusterError): ClusterError {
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

/** The text of whatever was thrown: its message when it has one. Never throws. */
export function errorText(thrown: unknown): string {
  const message = readField(thrown, 'message');
  if (typeof message === 'string') return message;
  try {
    return String(thrown);
  } catch {
    // An object without `toString`, such as one without a prototype.
    return 'something without a text was thrown';
  }
}

/** Reads a field of something that user code threw or returned: `undefined` when it has none, or when reading it throws. */
export function readField(value: unknown, name: string): unknown {
  if (typeof value !== 'object' || value === null) return undefined;
  try {
    return Reflect.get(value, name);
  } catch {
    // A getter that throws has no value to give.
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

/** Says whether failed work may have been carried out: by what the other side said about it, else by the code. */
export function mayHaveRun(failure: ErrorCode | ClusterError): boolean {
  if (typeof failure === 'string') return mayHaveRunCodes.has(failure);
  return failure.ran ?? mayHaveRunCodes.has(failure.code);
}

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

/** Says whether a word from the wire is a code of this build. Later builds may send others. */
export function isErrorCode(word: string): word is ErrorCode {
  return allCodes.has(word);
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

/**
 * Logs the errors that the handlers of a user's program throw. An unexpected error counts as a _bug_, and is logged
 * with its stack in the field `handlerStack`, so that the developer can find it. A `ClusterError` is a deliberate
 * result. One bug can occur for every event, so `StackLimit` keeps it from flooding the log.
 */
import type { Clock } from './clock.ts';
import { errorText, errorToLogText, isError, readField } from './errors.ts';
import { escapeControls } from './log-text.ts';
import { createLogger, type LogFields, type Logger } from './logger.ts';
import { KeyLimit, WindowLimit } from './time/rate-limit.ts';
import { findLogId } from './unexpected-errors.ts';

const bugMessage = 'a handler threw: correct it, or throw a ClusterError if the error is its response';
const periodMs = 60_000;
/**
 * Maximum number of distinct stacks that are logged per period, because a program's stacks may never repeat. Further
 * bugs are logged without their stacks.
 */
const stacksMax = 30;
/** Maximum number of lines of `logHandlerBug` per period, with or without a stack. Further ones are dropped. */
const linesMax = 256;
/** Maximum number of errors that are logged from one chain of causes, which may be a cycle. */
const causeChainLengthMax = 4;
/** Maximum length of an error's name and message, so that the frames fit into the log field too. */
const titleLengthMax = 300;
/**
 * The log fields that identify a handler. Topics, keys and run ids are excluded, because one bug may occur with any
 * number of those.
 */
const handlerFields = 'service method subscription responder stream consumer job type listener rule protocol'.split(
  ' ',
);

/**
 * Returns the log fields for a value that user code threw: `error`, and for a bug also `handlerStack`. Never throws.
 */
export function thrownToFields(error: unknown): LogFields {
  const bug = unwrapHandlerError(error);
  return readField(bug, 'name') === 'ClusterError' || !isError(bug)
    ? { error }
    : { error, handlerStack: formatStackWithCauses(bug) };
}

/**
 * Logs an error that a handler threw, unless it is deliberate. Use it where the failure itself goes elsewhere, usually
 * to a caller, so that this line exists only to show the stack. For that reason `StackLimit` drops the whole line when
 * it repeats.
 */
export function logHandlerBug(logger: Logger, fields: LogFields, error: unknown): void {
  const bug = unwrapHandlerError(error);
  if (isDeliberate(bug)) return;
  const logId = findLogId(bug);
  // Log only the message of a thrown object that is no error. An HTTP response, for example, may contain secrets, and
  // subscribers of the log get all fields.
  logger.error(bugMessage, {
    ...fields,
    ...(logId && { logId }),
    ...thrownToFields(isError(error) ? error : errorText(error)),
  });
}

/**
 * Logs each stack of each handler at most once a minute. Stacks are compared by their frames, because a message often
 * contains the values of one event.
 */
export class StackLimit {
  readonly #clock: Pick<Clock, 'now'>;
  /** Allows each distinct stack once per period. A stack that it has forgotten counts as new. */
  readonly #perStackLimit = new KeyLimit(periodMs, linesMax);
  readonly #totalLimit = new WindowLimit(stacksMax, periodMs);
  readonly #lineLimit = new WindowLimit(linesMax, periodMs);

  constructor(clock: Pick<Clock, 'now'>) {
    this.#clock = clock;
  }

  /**
   * Applies the limits to one log line, and returns the fields to log. Lines that are not about a handler's error pass
   * unchanged. A line of `logHandlerBug` that repeats or exceeds `linesMax` is dropped, for which the result is
   * `undefined`. Any other line over a limit loses only its stack: `handlerStack` is set to `undefined`, which
   * `isStackSuppressed` detects.
   */
  take(text: string, fields: LogFields): LogFields | undefined {
    const stack = fields['handlerStack'];
    if (typeof stack !== 'string' && text !== bugMessage) return fields;
    // Ignore the frames of Node.js, which depend on the phase of the event loop in which the handler resumed.
    const frames = typeof stack === 'string' ? toFrames(stack).filter((frame) => !/[ (]node:/.test(frame)) : [];
    const nowMs = this.#clock.now();
    // An error thrown inside a library often has no frame of the calling handler, so two handlers could have the same
    // stack. Add the fields that identify the handler to the key, so that each is logged.
    const names = handlerFields.map((name) => fields[name]).filter((name) => typeof name === 'string');
    const isNew = this.#perStackLimit.take([text, ...names, ...frames].join('\n'), nowMs);
    if (text === bugMessage && !(isNew && this.#lineLimit.take(nowMs))) return undefined;
    return isNew && this.#totalLimit.take(nowMs) ? fields : { ...fields, handlerStack: undefined };
  }
}

/** True if a `StackLimit` has suppressed the stack of this line. A logger then omits the stacks of its errors too. */
export function isStackSuppressed(fields: LogFields): boolean {
  return 'handlerStack' in fields && fields['handlerStack'] === undefined;
}

/** Like `thrownToFields`, without `error`, for a log line that describes the error itself. */
export function thrownToStack(error: unknown): LogFields {
  const { error: _error, ...stack } = thrownToFields(error);
  return stack;
}

/** Wraps a logger with a `StackLimit`. */
export function limitStacks(logger: Logger, clock: Pick<Clock, 'now'>): Logger {
  const limit = new StackLimit(clock);
  return createLogger((level, text, originalFields) => {
    const fields = limit.take(text, originalFields);
    if (fields !== undefined) logger[level](text, fields);
  });
}

/** Returns the lines of a stack that are frames. */
export function toFrames(stack: string): string[] {
  return stack.split('\n').filter((line) => line.startsWith('    at '));
}

/**
 * Returns the original error of a local handler, which the event bus wraps in a `handler-failed` error. An error with a
 * `node` field came from another node, and stays wrapped because its cause is only a reconstruction.
 */
function unwrapHandlerError(error: unknown): unknown {
  const isWrapped = readField(error, 'code') === 'handler-failed' && readField(error, 'node') === undefined;
  return (isWrapped ? readField(error, 'cause') : undefined) ?? error;
}

/**
 * True for an error that is a deliberate result and no bug: a `ClusterError`, a cancellation, or a validation error of
 * a schema library such as Zod or Valibot.
 */
function isDeliberate(error: unknown): boolean {
  const name = readField(error, 'name');
  return name === 'ClusterError' || name === 'AbortError' || Array.isArray(readField(error, 'issues'));
}

/** Formats an error and its chain of causes as one stack trace. */
function formatStackWithCauses(first: Error): string {
  const parts: string[] = [];
  for (
    let error: unknown = first;
    isError(error) && parts.length < causeChainLengthMax;
    error = readField(error, 'cause')
  ) {
    const [name, stack, message] = [readField(error, 'name'), readField(error, 'stack'), errorText(error)];
    // Remove the message first. It may come from a client, and must not be mistaken for frames.
    const frames = typeof stack === 'string' ? toFrames(stack.replace(`: ${message}\n`, '\n')) : [];
    const title = `${typeof name === 'string' ? name : 'Error'}: ${errorToLogText(error)}`.slice(0, titleLengthMax);
    parts.push([escapeControls(title), ...frames].join('\n'));
  }
  return parts.join('\ncaused by ');
}

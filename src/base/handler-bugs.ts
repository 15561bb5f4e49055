import type { Clock } from './clock.js';
import { errorText, isError, readField } from './errors.js';
import { escapeControls } from './log-text.js';
import { createLogger, type LogFields, type Logger } from './logger.js';
import { KeyLimit, WindowLimit } from './time/rate-limit.js';

const bugText = 'a handler threw: correct it, or throw a ClusterError if the error is its answer';
const periodMs = 60_000;
/** Different stacks in one period. It bounds the log of a program whose stacks never repeat. */
const stacksMax = 30;
/** An error and its causes. The chain may be a cycle. */
const errorsMax = 4;
/** The frames must fit into the field too. */
const titleLengthMax = 300;
/** The fields that name a handler. Topics, keys and ids of runs are not among them, because one bug may come with any number of those. */
const handlerFields = 'service method subscription responder stream consumer job type listener rule protocol'.split(
  ' ',
);

/** The fields of a log line about what code of the program threw: `error`, and for a bug `handlerStack`. Never throws. */
export function thrownToFields(error: unknown): LogFields {
  const bug = unwrap(error);
  return readField(bug, 'name') === 'ClusterError' || !isError(bug) ? { error } : { error, handlerStack: toStack(bug) };
}

/** Logs a bug whose failure is reported elsewhere, mostly to a caller. `StackLimit` drops the whole line when it repeats. */
export function logHandlerBug(logger: Logger, fields: LogFields, error: unknown): void {
  if (isAnswer(unwrap(error))) return;
  // A thrown object, such as the response of an HTTP client, may have secrets, and followers of the log get its fields.
  logger.error(bugText, { ...fields, ...thrownToFields(isError(error) ? error : errorText(error)) });
}

/** Lets each stack of each handler pass once a minute. Stacks are compared by their frames, because a message often has the values of one event. */
export class StackLimit {
  readonly #clock: Pick<Clock, 'now'>;
  readonly #each = new KeyLimit(periodMs, 256);
  readonly #all = new WindowLimit(stacksMax, periodMs);

  constructor(clock: Pick<Clock, 'now'>) {
    this.#clock = clock;
  }

  /** The fields to log, or `undefined` if the line is left out. A stack that is left out leaves its field without a value. */
  take(text: string, fields: LogFields): LogFields | undefined {
    const stack = fields['handlerStack'];
    if (typeof stack !== 'string' && text !== bugText) return fields;
    // The frames of Node.js depend on the phase of the event loop in which the handler went on.
    const frames = typeof stack === 'string' ? toFrames(stack).filter((frame) => !/[ (]node:/.test(frame)) : [];
    const nowMs = this.#clock.now();
    // The error of a library often has no frame of the handler that has called it.
    const names = handlerFields.map((name) => fields[name]).filter((name) => typeof name === 'string');
    if (this.#each.take([text, ...names, ...frames].join('\n'), nowMs) && this.#all.take(nowMs)) return fields;
    return text === bugText ? undefined : { ...fields, handlerStack: undefined };
  }
}

/** Says whether a `StackLimit` has left out the stack of this line. A logger then writes no stack of its errors either. */
export function isStackLeftOut(fields: LogFields): boolean {
  return 'handlerStack' in fields && fields['handlerStack'] === undefined;
}

/** The fields for a line that tells of an error in its own words: `handlerStack` for a bug, and otherwise none. */
export function thrownToStack(error: unknown): LogFields {
  const { error: _error, ...stack } = thrownToFields(error);
  return stack;
}

/** Puts a `StackLimit` before a logger. */
export function limitStacks(logger: Logger, clock: Pick<Clock, 'now'>): Logger {
  const limit = new StackLimit(clock);
  return createLogger((level, text, all) => {
    const fields = limit.take(text, all);
    if (fields !== undefined) logger[level](text, fields);
  });
}

/** The lines of a stack that name code. */
export function toFrames(stack: string): string[] {
  return stack.split('\n').filter((line) => line.startsWith('    at '));
}

/** The bus wraps what a handler threw. An error with `node` is the answer of a call, and its cause is only a copy. */
function unwrap(error: unknown): unknown {
  const isWrapped = readField(error, 'code') === 'handler-failed' && readField(error, 'node') === undefined;
  return (isWrapped ? readField(error, 'cause') : undefined) ?? error;
}

/** An error with a code, a cancellation, or the refusal of a schema such as one of Zod or Valibot. */
function isAnswer(error: unknown): boolean {
  const name = readField(error, 'name');
  return name === 'ClusterError' || name === 'AbortError' || Array.isArray(readField(error, 'issues'));
}

function toStack(first: Error): string {
  const parts: string[] = [];
  for (let error: unknown = first; isError(error) && parts.length < errorsMax; error = readField(error, 'cause')) {
    const [name, stack, message] = [readField(error, 'name'), readField(error, 'stack'), errorText(error)];
    // A message may come from a client, and must not pass for frames.
    const frames = typeof stack === 'string' ? toFrames(stack.replace(`: ${message}\n`, '\n')) : [];
    const title = `${typeof name === 'string' ? name : 'Error'}: ${message}`.slice(0, titleLengthMax);
    parts.push([escapeControls(title), ...frames].join('\n'));
  }
  return parts.join('\ncaused by ');
}

import { errorText, readField } from './errors.ts';

/** An error as plain data, which can be stored or sent. Long strings and chains of causes are truncated. */
export interface ErrorRecord {
  /** Such as `TypeError`. */
  readonly name: string;
  readonly message: string;
  /** Such as `ECONNREFUSED`. */
  readonly code?: string;
  /** The frames of the stack trace. */
  readonly stack?: string;
  readonly cause?: ErrorRecord;
}

const [nameLengthMax, messageLengthMax] = [100, 1000];
const [stackLengthMax, causeStackLengthMax] = [4000, 1000];
/** Maximum number of causes. A chain of causes may be a cycle. */
const causesMax = 3;

/** Converts any thrown value, or an untrusted `ErrorRecord`. Never throws. */
export function toErrorRecord(thrown: unknown, depth = 0): ErrorRecord {
  const [name, code, cause] = [readField(thrown, 'name'), readField(thrown, 'code'), readField(thrown, 'cause')];
  const stack = readFrames(thrown).slice(0, depth === 0 ? stackLengthMax : causeStackLengthMax);
  return {
    name: typeof name === 'string' ? name.slice(0, nameLengthMax) : 'Error',
    message: readMessage(thrown).slice(0, messageLengthMax),
    ...((typeof code === 'string' || typeof code === 'number') && { code: String(code).slice(0, nameLengthMax) }),
    ...(stack !== '' && { stack }),
    ...(cause !== undefined && cause !== null && depth < causesMax && { cause: toErrorRecord(cause, depth + 1) }),
  };
}

/** Formats an error and its causes without stacks, as in `TypeError: fetch failed, caused by Error: timed out`. */
export function errorToLine({ name, message, cause }: ErrorRecord): string {
  return `${name}: ${message}${cause === undefined ? '' : `, caused by ${errorToLine(cause)}`}`;
}

/** Formats an error and its causes as the lines of a stack trace. */
export function errorToLines({ name, message, stack, cause }: ErrorRecord): readonly string[] {
  const [title, ...frames] = cause === undefined ? [] : errorToLines(cause);
  const causeLines = title === undefined ? [] : [`caused by ${title}`, ...frames];
  return [`${name}: ${message}`, ...(stack?.split('\n') ?? []), ...causeLines];
}

function readMessage(thrown: unknown): string {
  const message = errorText(thrown);
  if (message !== '[object Object]' || typeof thrown !== 'object' || thrown === null) return message;
  // Nested values are omitted, because those of an HTTP response include headers with credentials.
  const fields = Object.keys(thrown).map((key) => [key, readField(thrown, key)] as const);
  const scalars = fields.filter(([, value]) => ['string', 'number', 'boolean'].includes(typeof value));
  return JSON.stringify(Object.fromEntries(scalars));
}

/** The stack without the title with which V8 begins it. The trace of another language is returned as it is. */
function readFrames(thrown: unknown): string {
  const stack = readField(thrown, 'stack');
  if (typeof stack !== 'string') return '';
  const first = stack.search(/^ {4}at /m);
  if (first >= 0) return stack.slice(first);
  return stack === `${String(readField(thrown, 'name'))}: ${errorText(thrown)}` ? '' : stack;
}

import type { Clock } from '../../base/clock.ts';
import { errorText, errorToLogText, isError } from '../../base/errors.ts';
import { isStackSuppressed } from '../../base/handler-bugs.ts';
import { cutForLog, escapeControls } from '../../base/log-text.ts';
import { includesLevel, type LogFields, type Logger, type LogLevel, logLevels } from '../../base/logger.ts';
import { callback, choice, code as inCode, withMethods } from '../../config/kinds.ts';
import { methodOptions } from '../../config/method-options.ts';
import type { Given } from '../../config/field.ts';
import { isRecord } from '../../config/field-errors.ts';
import { NodeClock } from './node-clock.ts';
import { printOrDrop } from './print-or-drop.ts';

const loggerOptions = methodOptions({
  /** The clock for the time of each line. @defaultValue the clock of this machine */
  clock: withMethods<Pick<Clock, 'wallMs'>>('a clock', ['wallMs']),
  /** The lowest level to write. */
  level: choice(logLevels, { defaultValue: 'info' }),
  /** Writes a line, which ends with a line break. @defaultValue writes to standard error, and drops the line if that fails */
  write: callback<(line: string) => void>(),
  /** Fields to add to every line, such as the name of the node. @defaultValue none */
  fields: inCode<LogFields>('an object', isRecord),
});

/** Options of `JsonLogger`. */
export interface JsonLoggerOptions extends Given<typeof loggerOptions> {}

/** Writes each log entry as a line of JSON: `time`, `level`, `text`, then its fields. */
export class JsonLogger implements Logger {
  readonly #clock: Pick<Clock, 'wallMs'>;
  readonly #level: LogLevel;
  readonly #write: (line: string) => void;
  readonly #fields: LogFields;

  constructor(given?: JsonLoggerOptions) {
    const options = loggerOptions.read('JsonLogger', given);
    this.#clock = options.clock ?? new NodeClock();
    this.#level = options.level;
    this.#write = options.write ?? ((line) => printOrDrop(line, this));
    this.#fields = options.fields ?? {};
  }

  error(text: string, fields?: LogFields): void {
    this.#log('error', text, fields);
  }

  warn(text: string, fields?: LogFields): void {
    this.#log('warn', text, fields);
  }

  info(text: string, fields?: LogFields): void {
    this.#log('info', text, fields);
  }

  debug(text: string, fields?: LogFields): void {
    this.#log('debug', text, fields);
  }

  #log(level: LogLevel, text: string, fields: LogFields | undefined): void {
    if (!includesLevel(this.#level, level)) return;
    const line: Record<string, unknown> = {
      time: new Date(this.#clock.wallMs()).toISOString(),
      level,
      text,
    };
    const hasStacks = fields === undefined || !isStackSuppressed(fields);
    for (const [name, value] of Object.entries({ ...this.#fields, ...fields })) {
      if (value !== undefined) line[name in line ? `field.${name}` : name] = toLoggable(value, hasStacks);
    }
    this.#write(`${escapeControls(JSON.stringify(line))}\n`);
  }
}

/** Converts a value to a JSON-safe form. Never throws, because logging must not crash the process. */
export function toLoggable(value: unknown, hasStacks = true): unknown {
  try {
    const text = toJson(value, hasStacks);
    return text === undefined ? String(value) : JSON.parse(text);
  } catch (cause) {
    return `unwritable: ${errorText(cause).split('\n')[0]}`;
  }
}

/** Returns `undefined` for a function or symbol, which the declared return type of `JSON.stringify` omits. */
function toJson(value: unknown, hasStacks: boolean): string | undefined {
  return JSON.stringify(value, (_, inner: unknown) => simplify(inner, hasStacks));
}

function simplify(value: unknown, hasStacks: boolean): unknown {
  if (typeof value === 'string') return cutForLog(value);
  if (typeof value === 'bigint') return value.toString();
  if (value instanceof Uint8Array) return `${value.length} bytes`;
  if (value instanceof Map) return Object.fromEntries(value);
  if (value instanceof Set) return [...value];
  if (!isError(value)) return value;
  const code = 'code' in value ? { code: value.code } : {};
  const cause = value.cause === undefined ? {} : { cause: value.cause };
  return { message: errorToLogText(value), ...code, stack: hasStacks ? value.stack : undefined, ...cause };
}

import { code, either, withMethods } from '../../config/kinds.ts';
import { errorToLogText, isError, readField } from '../../base/errors.ts';
import {
  completeLogger,
  createLogger,
  type GivenLogger,
  type LogFields,
  type Logger,
  type LogLevel,
  silentLogger,
} from '../../base/logger.ts';
import {
  type LogEntry,
  RepeatLimitLogger,
  logEntryToJson,
  logEntryToLine,
  logEntryToString,
} from './repeat-limit-logger.ts';
import { NodeClock } from './node-clock.ts';
import { printOrDrop } from './print-or-drop.ts';

/** A NestJS-style logger: it has `log` instead of `info`, and takes no fields. */
export interface TextLogger extends Omit<GivenLogger, 'info'> {
  log(text: string): void;
}

/** Options of the default logger, which writes to standard error. */
interface PrintOptions {
  readonly logLevel?: LogLevel | undefined;
  readonly logFormat?: 'text' | 'json' | undefined;
}

/**
 * Resolves the `logger` option: adapts the given logger, is silent for `false`, and writes to standard error if the
 * option is absent.
 */
export function chooseLogger(
  logger: GivenLogger | TextLogger | false | undefined,
  name: string,
  { logLevel, logFormat }: PrintOptions = {},
): Logger {
  if (logger === false) return silentLogger;
  // This is the command line's logger. It is not wrapped, so that the node can change its level.
  if (logger instanceof RepeatLimitLogger) return logger;
  const print = (entry: LogEntry, timeMs: number): void => {
    const line =
      logFormat === 'json' ? logEntryToJson(entry, timeMs) : `scalebus ${name}: ${logEntryToLine(entry, timeMs)}`;
    printOrDrop(`${line}\n`, printer);
  };
  const printer: Logger = new RepeatLimitLogger(new NodeClock(), print, logLevel);
  if (logger === undefined) return printer;
  return completeLogger(adaptLogger(logger), (error) =>
    printer.error('the logger of this program threw: correct it', { error }),
  );
}

/**
 * Adapts pino and NestJS loggers to their calling conventions. Any other logger is called with the message first, then
 * the fields.
 */
export function adaptLogger(logger: GivenLogger | TextLogger): GivenLogger {
  if (!('info' in logger)) {
    return createLogger((level, text, fields) => {
      const line = logEntryToString({ text, fields, repeats: 0 });
      if (level === 'info') logger.log(line);
      else if (logger[level] === undefined) logger.error(line);
      else logger[level](line);
    });
  }
  if (!isPino(logger)) return logger;
  const pino: FieldsFirstLogger = logger;
  return createLogger((level, text, fields) => {
    // pino serializes an error's message only in the field `err`, so convert errors to plain objects.
    const plain = Object.entries(fields).map(
      ([name, value]) => [name, isError(value) ? errorToPlain(value) : value] as const,
    );
    pino[level](Object.fromEntries(plain), text);
  });
}

/**
 * Converts an error and its causes to plain fields. Only the message and code are copied, because a cause that is not
 * an `Error` may contain secrets. `causesMax` guards against cycles.
 */
function errorToPlain(error: unknown, causesMax = 3): LogFields {
  const cause = isError(error) && causesMax > 0 ? readField(error, 'cause') : undefined;
  return {
    message: errorToLogText(error),
    code: readField(error, 'code'),
    ...(cause !== undefined && { cause: errorToPlain(cause, causesMax - 1) }),
  };
}

type FieldsFirstLogger = Record<keyof Logger, (fields: LogFields, text: string) => void>;

function isPino(logger: object): logger is FieldsFirstLogger {
  return typeof readField(logger, 'bindings') === 'function' && readField(logger, 'levels') !== undefined;
}

/** Validates the `logger` option. */
export const loggerField = either(
  [
    code<false>('false', (value) => value === false),
    withMethods<GivenLogger>('a logger', ['error', 'info', 'debug']),
    withMethods<TextLogger>('a logger of NestJS', ['error', 'log', 'debug']),
  ],
  {
    expected: 'a logger: error, warn, info and debug; or false',
  },
);

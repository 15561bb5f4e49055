import { code, either, withMethods } from '../../config/kinds.js';
import { errorText, isError, readField } from '../../base/errors.js';
import {
  completeLogger,
  createLogger,
  type GivenLogger,
  type LogFields,
  type Logger,
  type LogLevel,
  silentLogger,
} from '../../base/logger.js';
import { type Notice, RepeatLimitLogger, noticeToJson, noticeToLine, noticeToText } from './repeat-limit-logger.js';
import { NodeClock } from './node-clock.js';
import { printOrDrop } from './print-or-drop.js';

/** A logger like that of NestJS: it has `log` in place of `info`, and takes no fields. */
export interface TextLogger extends Omit<GivenLogger, 'info'> {
  log(text: string): void;
}

/** The options for the lines on standard error. */
interface PrintOptions {
  readonly logLevel?: LogLevel | undefined;
  readonly logFormat?: 'text' | 'json' | undefined;
}

/** The logger for the option `logger`: the given one, no output for `false`, and standard error without the option. */
export function chooseLogger(
  given: GivenLogger | TextLogger | false | undefined,
  name: string,
  { logLevel, logFormat }: PrintOptions = {},
): Logger {
  if (given === false) return silentLogger;
  // That of the command line. It stays as it is, so that the node can change its level.
  if (given instanceof RepeatLimitLogger) return given;
  const print = (notice: Notice, timeMs: number): void => {
    const line =
      logFormat === 'json' ? noticeToJson(notice, timeMs) : `scalebus ${name}: ${noticeToLine(notice, timeMs)}`;
    printOrDrop(`${line}\n`);
  };
  const printer = new RepeatLimitLogger(new NodeClock(), print, logLevel);
  if (given === undefined) return printer;
  return completeLogger(adaptLogger(given), (error) =>
    printer.error('the logger of this program threw: correct it', { error }),
  );
}

/** Calls the loggers of pino and NestJS in the way that they expect. Every other logger takes a text and then fields. */
export function adaptLogger(given: GivenLogger | TextLogger): GivenLogger {
  if (!('info' in given)) {
    return createLogger((level, text, fields) => {
      const line = noticeToText({ text, fields, repeats: 0 });
      if (level === 'info') given.log(line);
      else if (given[level] === undefined) given.error(line);
      else given[level](line);
    });
  }
  if (!isPino(given)) return given;
  const pino: FieldsFirstLogger = given;
  return createLogger((level, text, fields) => {
    // pino writes the message of an error only for the field `err`.
    const plain = Object.entries(fields).map(
      ([name, value]) => [name, isError(value) ? errorToPlain(value) : value] as const,
    );
    pino[level](Object.fromEntries(plain), text);
  });
}

/** Of a cause that is no error, only the text is kept, because such an object may have secrets. The causes may be a cycle. */
function errorToPlain(error: unknown, causesMax = 3): LogFields {
  const cause = isError(error) && causesMax > 0 ? readField(error, 'cause') : undefined;
  return {
    message: errorText(error),
    code: readField(error, 'code'),
    ...(cause !== undefined && { cause: errorToPlain(cause, causesMax - 1) }),
  };
}

type FieldsFirstLogger = Record<keyof Logger, (fields: LogFields, text: string) => void>;

function isPino(given: object): given is FieldsFirstLogger {
  return typeof readField(given, 'bindings') === 'function' && readField(given, 'levels') !== undefined;
}

/** The option `logger`. */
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

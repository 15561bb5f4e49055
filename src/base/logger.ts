/** Values that a log line carries besides its message. */
export type LogFields = Readonly<Record<string, unknown>>;

/**
 * A logger that a program gives to a node. `warn` may be missing: its lines then go to `error`.
 *
 * - `error`: something failed that the program or its developer must repair.
 * - `warn`: something is wrong that a person must know, such as a wrong key or a full table.
 * - `info`: a rare change of state.
 * - `debug`: everything else, but never a line for each message.
 */
export interface GivenLogger {
  error(text: string, fields?: LogFields): void;
  warn?(text: string, fields?: LogFields): void;
  info(text: string, fields?: LogFields): void;
  debug(text: string, fields?: LogFields): void;
}

/**
 * The logger that every module gets. A node whose program gives no logger prints `error` and `warn` for a person, so
 * these two messages MUST name the cause and the remedy. Values go into `fields`, because lines with the same message
 * are counted together.
 */
export interface Logger extends GivenLogger {
  warn(text: string, fields?: LogFields): void;
}

/** The levels of log lines. Each level includes the ones before it. */
export const logLevels = ['error', 'warn', 'info', 'debug'] as const;

/** A level of log lines. Each level includes the ones before it. */
export type LogLevel = 'error' | 'warn' | 'info' | 'debug';

/** Says whether a logger with the level `threshold` writes a line of this level. */
export function includesLevel(threshold: LogLevel, level: LogLevel): boolean {
  return logLevels.indexOf(level) <= logLevels.indexOf(threshold);
}

/** Discards every line. */
export const silentLogger: Logger = {
  error: () => undefined,
  warn: () => undefined,
  info: () => undefined,
  debug: () => undefined,
};

/**
 * Adapts a program's logger to `Logger`: adds a missing `warn`, and passes errors that its functions throw to
 * `onThrow`.
 */
export function completeLogger(userLogger: GivenLogger, onThrow: (error: unknown) => void): Logger {
  const write = (level: keyof GivenLogger, text: string, fields: LogFields | undefined): void => {
    try {
      if (level === 'warn' && userLogger.warn === undefined) userLogger.error(text, fields);
      else userLogger[level]?.(text, fields);
    } catch (error) {
      onThrow(error);
    }
  };
  return {
    error: (text, fields) => write('error', text, fields),
    warn: (text, fields) => write('warn', text, fields),
    info: (text, fields) => write('info', text, fields),
    debug: (text, fields) => write('debug', text, fields),
  };
}

/** Creates a logger from one function that handles all levels. */
export function createLogger(write: (level: keyof Logger, text: string, fields: LogFields) => void): Logger {
  const forLevel =
    (level: keyof Logger): Logger['error'] =>
    (text, fields = {}) =>
      write(level, text, fields);
  return { error: forLevel('error'), warn: forLevel('warn'), info: forLevel('info'), debug: forLevel('debug') };
}

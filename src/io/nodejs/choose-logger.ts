import { code, either, withMethods } from '../../config/kinds.js';
import { completeLogger, type GivenLogger, type Logger, silentLogger } from '../../core/logger.js';
import { RepeatLimitLogger, noticeToLine } from './repeat-limit-logger.js';
import { NodeClock } from './node-clock.js';

/** The logger for the option `logger`: the given one, no output for `false`, and standard error without the option. */
export function chooseLogger(given: GivenLogger | false | undefined, name: string): Logger {
  if (given === false) return silentLogger;
  const printer = new RepeatLimitLogger(new NodeClock(), (notice) => {
    process.stderr.write(`scalebus ${name}: ${noticeToLine(notice)}\n`);
  });
  if (given === undefined) return printer;
  return completeLogger(given, (error) => printer.error('the logger of this program threw: correct it', { error }));
}

/** The option `logger`. */
export const loggerField = either(
  [code<false>('false', (value) => value === false), withMethods<GivenLogger>('a logger', ['error', 'info', 'debug'])],
  {
    expected: 'a logger: error, warn, info and debug; or false',
  },
);

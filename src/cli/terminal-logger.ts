import type { Logger, LogLevel } from '../base/logger.js';
import { type Notice, RepeatLimitLogger, noticeToJson, noticeToLine } from '../io/nodejs/repeat-limit-logger.js';
import { type Terminal } from '../host/commands/terminal.js';

/** Prints on standard error the log of a node that the command runs. The command itself prints other changes. */
export function terminalLogger(terminal: Terminal, json: boolean, level?: LogLevel): Logger {
  const format = json ? noticeToJson : noticeToLine;
  const print = (notice: Notice, timeMs: number): void => {
    // The command prints each entry of the audit log on standard output.
    if (notice.level !== 'info' || notice.text !== 'audit') terminal.note(format(notice, timeMs));
  };
  return new RepeatLimitLogger(terminal.clock, print, level);
}

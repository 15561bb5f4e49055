import type { Logger, LogLevel } from '../base/logger.ts';
import { type LogEntry, RepeatLimitLogger, logEntryToJson, logEntryToLine } from '../io/nodejs/repeat-limit-logger.ts';
import { type Terminal } from '../host/commands/terminal.ts';

/**
 * Creates a logger that prints the log of a node to standard error. The command itself prints status changes to
 * standard output.
 */
export function terminalLogger(terminal: Terminal, json: boolean, level?: LogLevel): Logger {
  const format = json ? logEntryToJson : logEntryToLine;
  const print = (notice: LogEntry, timeMs: number): void => {
    // The command prints each entry of the audit log on standard output.
    if (notice.level !== 'info' || notice.text !== 'audit') terminal.note(format(notice, timeMs));
  };
  return new RepeatLimitLogger(terminal.clock, print, level);
}

import { errorText, isError } from '../core/errors.js';
import { escapeControls } from '../core/log-text.js';
import type { Logger } from '../core/logger.js';
import { toLoggable } from '../io/nodejs/json-logger.js';
import { RepeatLimitLogger, noticeToLine } from '../io/nodejs/repeat-limit-logger.js';
import { toJson } from '../core/plain-json.js';
import { type Terminal } from '../host/commands/terminal.js';

/** Prints on standard error what a person must know about a node that the command runs. The command itself prints other changes. */
export function terminalLogger(terminal: Terminal, json: boolean): Logger {
  return new RepeatLimitLogger(terminal.clock, (notice) => {
    if (!json) return terminal.note(noticeToLine(notice));
    const { level, text, fields, repeats } = notice;
    const shown = Object.entries(fields)
      .filter(([, value]) => value !== undefined)
      .map(([name, value]) => [name, isError(value) ? errorText(value) : toLoggable(value)] as const);
    const more = repeats === 0 ? {} : { repeats };
    return terminal.note(
      escapeControls(
        toJson({ kind: level === 'warn' ? 'warning' : level, text, ...Object.fromEntries(shown), ...more }),
      ),
    );
  });
}

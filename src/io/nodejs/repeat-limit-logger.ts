import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { timeToText } from '../../base/date-text.ts';
import { errorToLogText, isError } from '../../base/errors.ts';
import { cutForLog, escapeControls } from '../../base/log-text.ts';
import { includesLevel, type LogFields, type Logger, type LogLevel } from '../../base/logger.ts';
import { toJson as toPlainJson } from '../../base/plain-json.ts';
import { toLoggable } from './json-logger.ts';

/** A log entry. */
export interface LogEntry {
  readonly level: LogLevel;
  readonly text: string;
  readonly fields: LogFields;
  /** Number of entries with the same message that were suppressed since the last printed one. */
  readonly repeats: number;
}

/** The current level of a logger. */
export interface LevelState {
  readonly level: LogLevel;
  /** The level that the logger was configured with. */
  readonly defaultLevel: LogLevel;
  /** Time until the level reverts to `defaultLevel`. Set only while the level is overridden. */
  readonly leftMs?: number;
}

type PrinterClock = Pick<Clock, 'now' | 'wallMs' | 'setTimer'>;
type Print = (entry: LogEntry, timeMs: number) => void;

/** Number of entries per message that are compared, and printed if they differ. Later ones are only counted. */
const comparedMax = 5;
/** Interval at which the count of suppressed entries is printed for each message. */
const repeatPeriodMs = 60_000;
/** Maximum number of distinct messages that are counted separately. All further messages share one count. */
const messagesMax = 256;

/**
 * A logger that suppresses repeated errors and warnings. It prints the first entry of a message, or up to five if their
 * fields differ, and then one summary per minute with the number of repeats. `info` and `debug` entries are filtered
 * only by level.
 */
export class RepeatLimitLogger implements Logger {
  readonly #clock: PrinterClock;
  readonly #print: (entry: LogEntry) => void;
  readonly #repeatStates = new Map<string, RepeatState>();
  readonly #defaultLevel: LogLevel;
  /** The temporary level that `setLevel` has set, if any. */
  #override: { readonly level: LogLevel; readonly untilMs: number; readonly cancel: CancelTimer } | undefined;

  constructor(clock: PrinterClock, print: Print, level: LogLevel = 'warn') {
    this.#clock = clock;
    this.#print = (entry) => print(entry, clock.wallMs());
    this.#defaultLevel = level;
  }

  get state(): LevelState {
    const left = this.#override && { leftMs: Math.max(0, Math.round(this.#override.untilMs - this.#clock.now())) };
    return { level: this.#level, defaultLevel: this.#defaultLevel, ...left };
  }

  get #level(): LogLevel {
    return this.#override?.level ?? this.#defaultLevel;
  }

  /**
   * Overrides the level for `durationMs`, replacing any earlier override. The change is reported through `log`, the
   * node's logger, which adds the node name.
   */
  setLevel(level: LogLevel, durationMs: number, log: Logger): void {
    this.#override?.cancel();
    const untilMs = after(this.#clock.now(), durationMs);
    this.#override = { level, untilMs, cancel: this.#clock.setTimer(untilMs, () => this.resetLevel(log)) };
    log.info('the log level was changed', { to: level, durationMs, requested: true });
  }

  /** Reverts to the configured level. */
  resetLevel(log: Logger): void {
    if (this.#override === undefined) return;
    this.#override.cancel();
    this.#override = undefined;
    log.info('the log level is back at its default', { to: this.#defaultLevel, requested: true });
  }

  error(text: string, fields: LogFields = {}): void {
    this.#printOrCount({ level: 'error', text, fields, repeats: 0 });
  }

  warn(text: string, fields: LogFields = {}): void {
    if (includesLevel(this.#level, 'warn')) this.#printOrCount({ level: 'warn', text, fields, repeats: 0 });
  }

  /**
   * Entries with the field `requested: true` are printed at every level. The field marks output that the user has
   * enabled, such as by an option.
   */
  info(text: string, fields: LogFields = {}): void {
    if (fields['requested'] !== true && !includesLevel(this.#level, 'info')) return;
    const { requested: _requested, ...shown } = fields;
    this.#print({ level: 'info', text, fields: shown, repeats: 0 });
  }

  debug(text: string, fields: LogFields = {}): void {
    if (this.#level === 'debug') this.#print({ level: 'debug', text, fields, repeats: 0 });
  }

  #printOrCount(entry: LogEntry): void {
    // The errors of a server are limited for each method already, and a summary would hide which methods fail.
    if (entry.fields['blame'] === 'server') {
      this.#print(entry);
      return;
    }
    // Beyond `messagesMax`, all further messages share the empty key.
    const key = this.#repeatStates.has(entry.text) || this.#repeatStates.size < messagesMax ? entry.text : '';
    let state = this.#repeatStates.get(key);
    if (state === undefined) {
      state = { compared: 0, lines: new Set(), repeats: 0, last: entry };
      this.#repeatStates.set(key, state);
      this.#scheduleSummary(key);
    }
    const { handlerStack, ...fields } = entry.fields;
    state.last = { ...entry, fields };
    // Always print an entry with `handlerStack`, the stack of an error in a program's handler. A stack is attached only
    // to a limited number of entries, and it may show a different bug with the same message.
    if (isNew(state, state.last) || handlerStack !== undefined) this.#print(entry);
    else state.repeats += 1;
  }

  #scheduleSummary(key: string): void {
    this.#clock.setTimer(after(this.#clock.now(), repeatPeriodMs), () => this.#printRepeats(key));
  }

  #printRepeats(key: string): void {
    const state = this.#repeatStates.get(key);
    if (state === undefined || state.repeats === 0) {
      this.#repeatStates.delete(key);
      return;
    }
    this.#print({ ...state.last, repeats: state.repeats });
    state.repeats = 0;
    this.#scheduleSummary(key);
  }
}

/** Suppression state of one message. It is dropped after a period without repeats. */
interface RepeatState {
  compared: number;
  readonly lines: Set<string>;
  repeats: number;
  last: LogEntry;
}

/**
 * Records an entry, and returns true if it differs from the earlier ones with its message. Only `comparedMax` entries
 * are compared, because an error may recur with every event.
 */
function isNew(state: RepeatState, entry: LogEntry): boolean {
  if (state.compared === comparedMax) return false;
  state.compared += 1;
  const line = `${entry.level} ${logEntryToString(entry)}`;
  if (state.lines.has(line)) return false;
  state.lines.add(line);
  return true;
}

/** Formats an entry as one line, with a handler's stack indented below it. The caller adds the node name. */
export function logEntryToLine({ level, ...entry }: LogEntry, timeMs: number): string {
  return `${timeToText(timeMs)} ${levelToKind(level)}  ${logEntryToString(entry)}`;
}

/**
 * Formats an entry as one line of JSON. Scripts read `kind` and the fields, so a field named `time` or `level` takes
 * precedence over the entry's own.
 */
export function logEntryToJson({ level, text, fields, repeats }: LogEntry, timeMs: number): string {
  const shown = Object.fromEntries(
    Object.entries(fields)
      .filter(([, value]) => value !== undefined)
      .map(([name, value]) => [name, isError(value) ? errorToLogText(value) : toLoggable(value)] as const),
  );
  const line = { kind: levelToKind(level), text, ...shown, ...(repeats > 0 && { repeats }) };
  return escapeControls(
    toPlainJson({ ...line, time: shown['time'] ?? timeToText(timeMs), level: shown['level'] ?? level }),
  );
}

function levelToKind(level: LogLevel): string {
  return level === 'warn' ? 'warning' : level;
}

/** Formats an entry without time and level, for a logger that adds them itself. */
export function logEntryToString({
  text,
  fields: { handlerStack, ...fields },
  repeats,
}: Omit<LogEntry, 'level'>): string {
  const shown = Object.entries(fields)
    .filter(([name, value]) => value !== undefined && name !== 'nodeName')
    .map(([name, value]) => `${name}=${cutForLog(fieldToString(value))}`);
  const more = repeats === 0 ? [] : [`(${repeats} more like this in the last minute)`];
  const stack = typeof handlerStack === 'string' ? handlerStack.split('\n') : [];
  return [[text, ...shown, ...more].join('  '), ...stack].map((line) => escapeControls(line)).join('\n  ');
}

/** Formats a field value. Never throws, whatever value a program has thrown or logged. */
export function fieldToString(value: unknown): string {
  if (typeof value === 'string') return value;
  if (isError(value)) return errorToLogText(value);
  try {
    return toJson(value) ?? String(value);
  } catch {
    // The value has a cycle, a `bigint`, or a method that throws.
    return `a value of type ${typeof value} that cannot be printed`;
  }
}

/** Returns `undefined` for a function or symbol, which the declared return type of `JSON.stringify` omits. */
function toJson(value: unknown): string | undefined {
  return JSON.stringify(value);
}

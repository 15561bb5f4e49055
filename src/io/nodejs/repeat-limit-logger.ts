import { after, type CancelTimer, type Clock } from '../../base/clock.js';
import { timeToText } from '../../base/date-text.js';
import { errorText, isError } from '../../base/errors.js';
import { cutForLog, escapeControls } from '../../base/log-text.js';
import { includesLevel, type LogFields, type Logger, type LogLevel } from '../../base/logger.js';
import { toJson as toPlainJson } from '../../base/plain-json.js';
import { toLoggable } from './json-logger.js';

/** A line of the log. */
export interface Notice {
  readonly level: LogLevel;
  readonly text: string;
  readonly fields: LogFields;
  /** How many more notices of the same text came since the last one that was printed. */
  readonly repeats: number;
}

/** The level that a logger has now. */
export interface LevelState {
  readonly level: LogLevel;
  /** The level of its options. */
  readonly defaultLevel: LogLevel;
  /** Time until it goes back to `defaultLevel`, if the level was changed. */
  readonly leftMs?: number;
}

type PrinterClock = Pick<Clock, 'now' | 'wallMs' | 'setTimer'>;
type Print = (notice: Notice, timeMs: number) => void;

/** Notices of one text that are compared, and printed if they differ. Further ones are only counted. */
const comparedMax = 5;
/** How often the count of further notices of one text is printed. */
const repeatPeriodMs = 60_000;
/** Texts that are counted separately. Further texts share one count. */
const textsMax = 256;

/**
 * Prints the lines up to its level. An `error` or `warn` that repeats prints one line, or up to five if they differ, and then one line each minute that
 * says how often it came. The levels `info` and `debug` have no such limit.
 */
export class RepeatLimitLogger implements Logger {
  readonly #clock: PrinterClock;
  readonly #print: (notice: Notice) => void;
  readonly #series = new Map<string, Series>();
  readonly #defaultLevel: LogLevel;
  #change: { readonly level: LogLevel; readonly untilMs: number; readonly cancel: CancelTimer } | undefined;

  constructor(clock: PrinterClock, print: Print, level: LogLevel = 'warn') {
    this.#clock = clock;
    this.#print = (notice) => print(notice, clock.wallMs());
    this.#defaultLevel = level;
  }

  get state(): LevelState {
    const left = this.#change && { leftMs: Math.max(0, Math.round(this.#change.untilMs - this.#clock.now())) };
    return { level: this.#level, defaultLevel: this.#defaultLevel, ...left };
  }

  get #level(): LogLevel {
    return this.#change?.level ?? this.#defaultLevel;
  }

  /** Sets another level for some time. It replaces an earlier change. `log` is the logger of the node, which adds its name to the lines about that. */
  setLevel(level: LogLevel, durationMs: number, log: Logger): void {
    this.#change?.cancel();
    const untilMs = after(this.#clock.now(), durationMs);
    this.#change = { level, untilMs, cancel: this.#clock.setTimer(untilMs, () => this.resetLevel(log)) };
    log.info('the log level was changed', { to: level, durationMs, requested: true });
  }

  /** Goes back to the level of the options. */
  resetLevel(log: Logger): void {
    if (this.#change === undefined) return;
    this.#change.cancel();
    this.#change = undefined;
    log.info('the log level is back at its default', { to: this.#defaultLevel, requested: true });
  }

  error(text: string, fields: LogFields = {}): void {
    this.#take({ level: 'error', text, fields, repeats: 0 });
  }

  warn(text: string, fields: LogFields = {}): void {
    if (includesLevel(this.#level, 'warn')) this.#take({ level: 'warn', text, fields, repeats: 0 });
  }

  /** Lines that a person has asked for, such as by an option, are printed at every level. They have the field `requested: true`. */
  info(text: string, fields: LogFields = {}): void {
    if (fields['requested'] !== true && !includesLevel(this.#level, 'info')) return;
    const { requested: _requested, ...shown } = fields;
    this.#print({ level: 'info', text, fields: shown, repeats: 0 });
  }

  debug(text: string, fields: LogFields = {}): void {
    if (this.#level === 'debug') this.#print({ level: 'debug', text, fields, repeats: 0 });
  }

  #take(notice: Notice): void {
    const key = this.#series.has(notice.text) || this.#series.size < textsMax ? notice.text : '';
    let series = this.#series.get(key);
    if (series === undefined) {
      series = { compared: 0, lines: new Set(), repeats: 0, last: notice };
      this.#series.set(key, series);
      this.#wait(key);
    }
    const { handlerStack, ...fields } = notice.fields;
    series.last = { ...notice, fields };
    // `StackLimit` has let this stack pass, so it may be another bug with the same text.
    if (isNew(series, series.last) || handlerStack !== undefined) this.#print(notice);
    else series.repeats += 1;
  }

  #wait(key: string): void {
    this.#clock.setTimer(after(this.#clock.now(), repeatPeriodMs), () => this.#printRepeats(key));
  }

  #printRepeats(key: string): void {
    const series = this.#series.get(key);
    if (series === undefined || series.repeats === 0) {
      this.#series.delete(key);
      return;
    }
    this.#print({ ...series.last, repeats: series.repeats });
    series.repeats = 0;
    this.#wait(key);
  }
}

/** The notices of one text. */
interface Series {
  compared: number;
  readonly lines: Set<string>;
  repeats: number;
  last: Notice;
}

/** Says whether a notice differs from the ones before. The work is limited, because a fault may come with every event. */
function isNew(series: Series, notice: Notice): boolean {
  if (series.compared === comparedMax) return false;
  series.compared += 1;
  const line = `${notice.level} ${noticeToText(notice)}`;
  if (series.lines.has(line)) return false;
  series.lines.add(line);
  return true;
}

/** A notice as one line of text, with the stack of a handler indented below it. The printer says which node it is from. */
export function noticeToLine({ level, ...notice }: Notice, timeMs: number): string {
  return `${timeToText(timeMs)} ${levelToKind(level)}  ${noticeToText(notice)}`;
}

/** A notice as one line of JSON. Scripts read `kind` and the fields, so a field that is named `time` or `level` keeps its value. */
export function noticeToJson({ level, text, fields, repeats }: Notice, timeMs: number): string {
  const shown = Object.fromEntries(
    Object.entries(fields)
      .filter(([, value]) => value !== undefined)
      .map(([name, value]) => [name, isError(value) ? errorText(value) : toLoggable(value)] as const),
  );
  const line = { kind: levelToKind(level), text, ...shown, ...(repeats > 0 && { repeats }) };
  return escapeControls(
    toPlainJson({ ...line, time: shown['time'] ?? timeToText(timeMs), level: shown['level'] ?? level }),
  );
}

function levelToKind(level: LogLevel): string {
  return level === 'warn' ? 'warning' : level;
}

/** A notice as text without time and level, for a logger that writes its own. */
export function noticeToText({ text, fields: { handlerStack, ...fields }, repeats }: Omit<Notice, 'level'>): string {
  const shown = Object.entries(fields)
    .filter(([name, value]) => value !== undefined && name !== 'nodeName')
    .map(([name, value]) => `${name}=${cutForLog(fieldToText(value))}`);
  const more = repeats === 0 ? [] : [`(${repeats} more like this in the last minute)`];
  const stack = typeof handlerStack === 'string' ? handlerStack.split('\n') : [];
  return [[text, ...shown, ...more].join('  '), ...stack].map((line) => escapeControls(line)).join('\n  ');
}

/** Never throws, whatever a program has thrown or logged. */
export function fieldToText(value: unknown): string {
  if (typeof value === 'string') return value;
  if (isError(value)) return errorText(value);
  try {
    return toJson(value) ?? String(value);
  } catch {
    // A cycle, a big integer, or a method of the program that throws.
    return `a value of type ${typeof value} that cannot be printed`;
  }
}

/** `undefined` for a function or symbol, which the declared type of `stringify` leaves out. */
function toJson(value: unknown): string | undefined {
  return JSON.stringify(value);
}

import { after, type Clock } from '../../core/clock.js';
import { errorText, isError } from '../../core/errors.js';
import { cutForLog, escapeControls } from '../../core/log-text.js';
import type { LogFields, Logger } from '../../core/logger.js';

/** Something that a person must know. */
export interface Notice {
  readonly level: 'error' | 'warn' | 'info';
  readonly text: string;
  readonly fields: LogFields;
  /** How many more notices of the same text came since the last one that was printed. */
  readonly repeats: number;
}

/** Notices of one text that are compared, and printed if they differ. Further ones are only counted. */
const comparedMax = 5;
/** How often the count of further notices of one text is printed. */
const repeatPeriodMs = 60_000;
/** Texts that are counted separately. Further texts share one count. */
const textsMax = 256;

/**
 * Prints `error` and `warn` for a person, and drops nearly all the rest. A fault that repeats prints one line, or up to five if they differ, and then one
 * line each minute that says how often it came.
 */
export class RepeatLimitLogger implements Logger {
  readonly #clock: Pick<Clock, 'now' | 'setTimer'>;
  readonly #print: (notice: Notice) => void;
  readonly #series = new Map<string, Series>();

  constructor(clock: Pick<Clock, 'now' | 'setTimer'>, print: (notice: Notice) => void) {
    this.#clock = clock;
    this.#print = print;
  }

  error(text: string, fields: LogFields = {}): void {
    this.#take({ level: 'error', text, fields, repeats: 0 });
  }

  warn(text: string, fields: LogFields = {}): void {
    this.#take({ level: 'warn', text, fields, repeats: 0 });
  }

  /** Prints only lines that an option has asked for, and each of them. They have the field `requested: true`. */
  info(text: string, fields: LogFields = {}): void {
    if (fields['requested'] !== true) return;
    const { requested: _requested, ...shown } = fields;
    this.#print({ level: 'info', text, fields: shown, repeats: 0 });
  }

  debug(): void {
    // For loggers that a program gives.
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
  const line = noticeToLine(notice);
  if (series.lines.has(line)) return false;
  series.lines.add(line);
  return true;
}

/** A notice as one line of text, with the stack of a handler indented below it. The printer says which node it is from. */
export function noticeToLine({ level, ...notice }: Notice): string {
  return `${level === 'warn' ? 'warning' : level}  ${noticeToText(notice)}`;
}

/** The same without the level, for a logger that writes its own. */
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

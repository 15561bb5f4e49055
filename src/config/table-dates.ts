/**
 * Parses the dates in CSV files and workbooks from which devices or readings are imported. A date such as `03/04/26` is
 * ambiguous, so the order of day, month and year is inferred from the whole column. If it stays ambiguous, the import
 * fails instead of guessing.
 */
import { ClusterError } from '../base/errors.ts';

/** The order of day, month and year. */
export type DateOrder = 'dmy' | 'mdy' | 'ymd';

/** The ISO 8601 date that a cell means under each order. A date that is independent of the order has only `fixed`. */
type Meanings = Partial<Record<DateOrder | 'fixed', string | undefined>>;

const orders: readonly DateOrder[] = ['dmy', 'mdy', 'ymd'];
const months = 'january february march april may june july august september october november december'.split(' ');
const weekday = /^(?:mon|tue|wed|thu|fri|sat|sun)[a-z]{0,6},? /i;
/** Matches the end of an interval such as `2026-01-31 08:00 to 2026-01-31 09:00`, of which only the start is used. */
const intervalEnd = / (?:to|-) \d+[-/.]\d+[-/.]\d.*$/;
/** Formats whose order is unambiguous: the year comes first with four digits, or the month is a name. */
const dateForms = [
  /^(?<year>\d{4})[-/.](?<month>\d\d?)[-/.](?<day>\d\d?)/,
  /^(?<day>\d\d?)\.?[ /-](?<month>[a-z]{3,9})\.?[ /-](?<year>\d{4}|\d\d)/i,
  /^(?<month>[a-z]{3,9})\.? (?<day>\d\d?),? (?<year>\d{4})/i,
];
/** Three numbers with the same separator, such as `03/04/26`, whose order is ambiguous. */
const yearLast = /^(\d\d?)([-/.]) ?(\d\d?)\2 ?(\d{4}|\d\d)/;
/**
 * Date formats that a column title can name. `YYYY-MM-DD` is not among them: above dates such as `10/12/26`, it only
 * shows that a spreadsheet has rewritten them.
 */
const titleForms: Partial<Record<DateOrder, RegExp>> = { dmy: /\bdd?[-/.]mm?[-/.]yy/i, mdy: /\bmm?[-/.]dd?[-/.]yy/i };
const timeOfDayPattern =
  /^(\d\d?)(:\d\d(?::\d\d(?:[.,]\d{1,9})?)?)\s?(?:([ap])\.?m\.?)?\s?((?:[a-z]{1,4})?(?:[+-][\d:]{1,5})?)$/i;
/**
 * A span of years that suggests the wrong order. Reading `dmy` dates with two-digit years as `ymd` takes the days for
 * years, which spreads the dates at least this far.
 */
const wrongSpanYears = 10;
const dateLengthMax = 64;

/** Whether a cell is a date in any order, with or without a time of day. */
export function isDateCell(text: string): boolean {
  return Object.values(toMeanings(text)).some((iso) => iso !== undefined);
}

/** Converts a time of day such as `1:05 PM` to `13:05`, followed by its UTC offset if it has one. */
export function findTimeOfDay(text: string): string | undefined {
  const [, hour, minutesAndSeconds = '', amOrPm, zone = ''] = timeOfDayPattern.exec(text) ?? [];
  if (hour === undefined || (amOrPm !== undefined && Number(hour) > 12)) return undefined;
  const hours = amOrPm === undefined ? hour : String((Number(hour) % 12) + (/p/i.test(amOrPm) ? 12 : 0));
  const offset = zone.replace(/^(?:UTC|GMT)$/i, 'Z').replace(/^(?:UTC|GMT)/i, '');
  // Pad a one-digit offset: `+5` becomes `+05`. The replacement is `$1`, a zero, and `$2`.
  return hours.padStart(2, '0') + minutesAndSeconds + offset.replace(/^([+-])(\d(?::\d\d)?)$/, '$10$2');
}

/**
 * Infers the order of day, month and year from all dates of a column. Pass every cell to `learn` before the first
 * `findIso`.
 */
export class DateColumn {
  /** The orders that fit all dates so far, each with the earliest and latest year that it gives. */
  readonly #possibleOrders = new Map(orders.map((order) => [order, { first: Infinity, last: -Infinity }]));
  readonly #explicitOrder: DateOrder | undefined;
  /** The order that the column title names, until a date contradicts it. */
  #titleOrder: DateOrder | undefined;
  #example: string | undefined;
  /**
   * True while every date, read as `ymd`, is the first or last day of a month. Monthly data can legitimately span many
   * years.
   */
  #isMonthly = true;

  constructor(explicitOrder?: DateOrder, title = '') {
    this.#titleOrder = orders.find((order) => titleForms[order]?.test(title) === true);
    this.#explicitOrder = explicitOrder;
  }

  /** The orders that are still possible. Empty if the dates contradict each other. */
  get orders(): readonly DateOrder[] {
    if (this.#explicitOrder !== undefined) return [this.#explicitOrder];
    if (this.#titleOrder !== undefined && this.#example !== undefined) return [this.#titleOrder];
    const fitting = [...this.#possibleOrders.keys()];
    const ordersWithShortSpan = [...this.#possibleOrders].filter(
      ([, { first, last }]) => last - first < wrongSpanYears,
    );
    // Rule out `ymd` if it spreads the dates over many years while another order does not. For example, a month of
    // dates from 01/12/25 to 31/12/25 would span 2001 to 2031. The other orders are common, so a long span does not
    // rule them out.
    const isYearLast =
      !this.#isMonthly && ordersWithShortSpan.length > 0 && ordersWithShortSpan.every(([order]) => order !== 'ymd');
    return isYearLast ? fitting.filter((order) => order !== 'ymd') : fitting;
  }

  /** The first date whose meaning depends on the order. */
  get example(): string | undefined {
    return this.#example;
  }

  /** Adds a cell to the evidence, and drops the orders under which it is not a valid date. */
  learn(text: string): void {
    const meanings = toMeanings(text);
    const valid = orders.filter((order) => meanings[order] !== undefined);
    if (valid.length === 0) return;
    if (findUniqueMeaning(meanings, valid) === undefined) this.#example ??= text;
    this.#titleOrder = valid.find((order) => order === this.#titleOrder);
    this.#isMonthly &&= isMonthBoundary(meanings.ymd);
    const possible = hasDots(text) && valid.includes('dmy') ? ['dmy'] : valid;
    for (const [order, years] of this.#possibleOrders) {
      const year = Number(meanings[order]?.slice(0, 4));
      if (!possible.includes(order)) this.#possibleOrders.delete(order);
      [years.first, years.last] = [Math.min(years.first, year), Math.max(years.last, year)];
    }
  }

  /**
   * Converts a cell to ISO 8601, or returns `undefined` if it is not a date. Throws `invalid-value`, with the advice
   * `remedy`, if it is ambiguous.
   */
  findIso(text: string, remedy: string): string | undefined {
    const meanings = toMeanings(text);
    if (meanings.fixed !== undefined) return meanings.fixed;
    const fitting = this.orders;
    const valid = (fitting.length > 0 ? fitting : orders).filter((order) => meanings[order] !== undefined);
    const iso = findUniqueMeaning(meanings, valid);
    if (iso !== undefined || valid.length === 0) return iso;
    const dates = valid.map((order) => `${meanings[order]?.slice(0, 10)} (${order})`).join(' or ');
    const why = fitting.length > 0 ? 'no other date decides' : 'the other dates have different orders';
    throw new ClusterError('invalid-value', `${text} can be ${dates}, and ${why}: ${remedy}`);
  }
}

/** Returns the date if all `valid` orders agree on it. */
function findUniqueMeaning(meanings: Meanings, valid: readonly DateOrder[]): string | undefined {
  const [only, other] = new Set(valid.map((order) => meanings[order]));
  return other === undefined ? only : undefined;
}

function isMonthBoundary(iso = ''): boolean {
  return /^\d+-(?:\d\d-[03]1|(?:0[469]|11)-30|02-2[89])/.test(iso);
}

/** Countries that write dates with dots put the day first. */
function hasDots(text: string): boolean {
  return /^\d\d?\./.test(text);
}

function toMeanings(cell: string): Meanings {
  const text = cell.length > dateLengthMax ? '' : cell.replace(weekday, '').replace(intervalEnd, '');
  for (const form of dateForms) {
    const found = form.exec(text);
    if (found === null) continue;
    const { year = '', month = '', day = '' } = found.groups ?? {};
    return { fixed: joinDate(year, month, day, text.slice(found[0].length)) };
  }
  return toOrderedMeanings(text);
}

function toOrderedMeanings(text: string): Meanings {
  const [date, first = '', , second = '', last = ''] = yearLast.exec(text) ?? [];
  // A short text with dots, such as `1.2.10`, is a version number.
  if (date === undefined || (text.length < 8 && hasDots(text))) return {};
  const timeText = text.slice(date.length);
  return {
    dmy: joinDate(last, second, first, timeText),
    mdy: joinDate(last, first, second, timeText),
    ymd: /^\d\d\D\d\d\D\d\d$/.test(date) ? joinDate(first, second, last, timeText) : undefined,
  };
}

function joinDate(year: string, month: string, day: string, timeText: string): string | undefined {
  const monthNumber = Number(month) || months.findIndex((name) => name.startsWith(month.toLowerCase())) + 1;
  if (monthNumber < 1 || monthNumber > 12 || Number(day) < 1 || Number(day) > 31) return undefined;
  // Two-digit years mean 1970 to 2069.
  const fullYear = year.padStart(4, Number(year) < 70 ? '20' : '19');
  const date = `${fullYear}-${String(monthNumber).padStart(2, '0')}-${day.padStart(2, '0')}`;
  if (timeText === '') return date;
  const clock = findTimeOfDay(/^(?:T|_| - |,?\s+)(.*)$/i.exec(timeText)?.[1] ?? '');
  return clock && `${date}T${clock}`;
}

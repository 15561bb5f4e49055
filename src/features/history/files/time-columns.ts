import { findClock, isDateCell } from '../../../config/table-dates.js';
import { ClusterError } from '../../../base/errors.js';

/** The header of a table, and its first rows. */
export interface TableHead {
  readonly titles: readonly string[];
  readonly sample: readonly (readonly string[])[];
}

/** The indexes of the columns that say when a row was measured. */
export interface TimeColumns {
  readonly time: number;
  /** The time of day, if `time` has only the date. */
  readonly clock: number | undefined;
  /** The other ends of the intervals, which are no readings. */
  readonly ends: readonly number[];
}

const startWord = /start|begin|\b(?:from|von|van|od)\b/i;
const endWord = /\b(?:end(?:e|time|date)?|stop|to|until|bis|tot|do)\b/i;
const timeWord =
  /\b(?:time|date|hour|hora|heure|fecha|tijd|epoch|unix|utc|(?:ts|day|tag)\b)|datum|\b(?:uhr)?zeit|时间|日期/i;

/** Says whether a title always means the time of the row. */
export function isTimeTitle(title: string): boolean {
  return /^(?:time|timems|timestamp|datetime)$/.test(toKey(title));
}

/** Says whether a title has a word such as `date`. */
export function soundsLikeTime(title: string): boolean {
  return timeWord.test(toWords(title)) || startWord.test(toWords(title));
}

/** A title without the parts of its spelling that do not matter. */
export function toKey(title: string): string {
  return title.toLowerCase().replaceAll(/[\s_-]/g, '');
}

/** The time of day of a cell without a date. A workbook has it on its day 0, and 24:00 on the next one. */
export function findClockCell(cell: string): string | undefined {
  if (/^(?:1899-12-31|1904-01-02)T00:00:00\.000$/.test(cell)) return '24:00';
  return findClock(cell.replace(/^(?:1899-12-30|1904-01-01)T/, ''));
}

/** Says whether a cell is an integer from 0 to 24. */
export function isHour(cell: string): boolean {
  return /^(?:[01]?\d|2[0-4])$/.test(cell);
}

/** Says whether a cell can count seconds or days. */
export function isTimeCount(cell: string): boolean {
  return /^(?:\d{5}|\d{8,19})(?:[.,]\d+)?$/.test(cell);
}

/** Goes by the `named` titles, then by a title such as `time`, and then by the cells. Throws `invalid-value` unless that gives one answer. */
export function findTimeColumns(head: TableHead, named: readonly string[] = []): TimeColumns {
  const { titles } = head;
  const clocks = findFilledWith(head, (cell) => findClockCell(cell) !== undefined);
  const dates = findFilledWith(head, isDateCell).filter((at) => !clocks.includes(at));
  const chosen = named.map((name) => findNamed(titles, name));
  const ofDay = new Set([...clocks, ...findFilledWith(head, isHour)]);
  const [first, second] = chosen.toSorted((one, other) => Number(ofDay.has(one)) - Number(ofDay.has(other)));
  const time =
    first !== undefined && !clocks.includes(first) ? first : chooseOne(titles, findCandidates(head, dates, clocks));
  const isOwn = isTimeTitle(titles[time] ?? '');
  const isDay = findFilledWith(head, (cell) => !/:|\d{9}/.test(cell.replace(midnight, ''))).includes(time);
  const partners = isDay ? clocks.filter((at) => (isOwn ? isTimeTitle : isBoundOrTime)(titles[at] ?? '')) : [];
  const namedClock = first === time ? second : first;
  const clock = namedClock ?? (partners.length > 0 ? chooseOne(titles, partners) : undefined);
  const ends = isOwn ? [] : [...dates, ...clocks].filter((at) => isBound(titles[at] ?? ''));
  return { time, clock, ends };
}

/** What spreadsheets and databases add to a date that has no time of day. */
export const midnight = /[T ]0?0:00(?::00(?:\.0+)?)?$/;

function findCandidates(head: TableHead, dates: readonly number[], clocks: readonly number[]): readonly number[] {
  const titled = head.titles.flatMap((title, at) => (isTimeTitle(title) && !clocks.includes(at) ? [at] : []));
  const counts = findFilledWith(head, isTimeCount).filter((at) => soundsLikeTime(head.titles[at] ?? ''));
  const epochs = counts.filter((at) => head.sample.some((cells) => /^\d{9}/.test(cells[at] ?? '')));
  // Only small numbers show that a column `time` has durations. With bad cells, it must not lose to some other date.
  const durations = findFilledWith(head, (cell) => /^\d{1,4}(?:[.,]\d+)?$/.test(cell));
  const lists = [titled.filter((at) => !durations.includes(at)), [...dates, ...epochs], counts, titled];
  return lists.find((list) => list.length > 0) ?? [];
}

/** An interval counts at its start, as the periods of a query do. */
function chooseOne(titles: readonly string[], places: readonly number[]): number {
  const has = (word: RegExp, at: number): boolean => word.test(toWords(titles[at] ?? ''));
  const hasStart = places.some((at) => has(startWord, at));
  const [only, other] = hasStart ? places.filter((at) => !has(endWord, at)) : places;
  if (only !== undefined && other === undefined) return only;
  if (only === undefined) throw refuse('no column has dates', titles);
  throw refuse(
    'several columns have times',
    places.map((at) => titles[at] ?? ''),
  );
}

function findNamed(titles: readonly string[], name: string): number {
  const at = titles.findIndex((title) => toKey(title) === toKey(name));
  if (at < 0) throw refuse(`there is no column ${name}`, titles);
  return at;
}

/** The columns in which most filled cells pass. A title with an apostrophe is always a property. */
function findFilledWith({ titles, sample }: TableHead, passes: (cell: string) => boolean): readonly number[] {
  return titles.flatMap((title, at) => {
    const cells = sample.map((row) => row[at] ?? '').filter((cell) => cell !== '');
    return !title.startsWith("'") && cells.length > 0 && 2 * cells.filter(passes).length >= cells.length ? [at] : [];
  });
}

function isBound(title: string): boolean {
  return startWord.test(toWords(title)) || endWord.test(toWords(title));
}

function isBoundOrTime(title: string): boolean {
  return isBound(title) || soundsLikeTime(title);
}

function toWords(title: string): string {
  return title.replaceAll(/_|(?<=[a-z])(?=[A-Z])/g, ' ');
}

function refuse(why: string, titles: readonly string[]): ClusterError {
  return new ClusterError('invalid-value', `${why}: give --time-column with one of ${titles.slice(0, 20).join(', ')}`);
}

/**
 * Detects which columns of an imported table of readings hold the time of each row. Such files come from loggers and
 * spreadsheets in many languages, so the detection uses both the column titles and the first rows. The time is either
 * in one column, or split into a date column and a time-of-day column with cells such as `08:15`.
 */
import { findTimeOfDay, isDateCell } from '../../../config/table-dates.ts';
import { ClusterError } from '../../../base/errors.ts';

/** The header of a table, and its first rows. */
export interface TableHead {
  readonly titles: readonly string[];
  readonly sample: readonly (readonly string[])[];
  /** The indexes of the columns that identify a series, if the file says so: in InfluxDB, measurement, tags and field. */
  readonly keyColumns?: ReadonlySet<number>;
}

/** The indexes of the columns that hold the time of a row. */
export interface TimeColumns {
  readonly time: number;
  /** The time-of-day column, if `time` has only the date. */
  readonly timeOfDay: number | undefined;
  /** Other columns with interval bounds, which must not be imported as readings. */
  readonly intervalBounds: readonly number[];
}

const startWord = /start|begin|\b(?:from|von|van|od)\b/i;
const endWord = /\b(?:end(?:e|time|date)?|stop|to|until|bis|tot|do)\b/i;
const timeWord =
  /\b(?:time|date|hour|hora|heure|fecha|tijd|epoch|unix|utc|(?:ts|day|tag)\b)|datum|\b(?:uhr)?zeit|时间|日期/i;

/** Whether a title always denotes the time of the row. */
export function isTimeTitle(title: string): boolean {
  return /^(?:time|timems|timestamp|datetime)$/.test(toKey(title));
}

/** Whether a title contains a time-related word, such as `date`. */
export function soundsLikeTime(title: string): boolean {
  return timeWord.test(toWords(title)) || startWord.test(toWords(title));
}

/** Normalizes a title for comparison: lower case, without spaces, underscores and hyphens. */
export function toKey(title: string): string {
  return title.toLowerCase().replaceAll(/[\s_-]/g, '');
}

/**
 * Returns the time of day in a cell that has no real date. Excel stores such a time with the first day of its calendar,
 * which is 1899-12-30 or 1904-01-01, and stores 24:00 as midnight of the next day.
 */
export function findTimeOfDayInCell(cell: string): string | undefined {
  if (/^(?:1899-12-31|1904-01-02)T00:00:00\.000$/.test(cell)) return '24:00';
  return findTimeOfDay(cell.replace(/^(?:1899-12-30|1904-01-01)T/, ''));
}

/** Whether a cell is an integer from 0 to 24. */
export function isHour(cell: string): boolean {
  return /^(?:[01]?\d|2[0-4])$/.test(cell);
}

/** Whether a cell could be a numeric timestamp, in days, or in seconds or fractions of them. */
export function isNumericTime(cell: string): boolean {
  return /^(?:\d{5}|\d{8,19})(?:[.,]\d+)?$/.test(cell);
}

/**
 * Finds the time columns: by the titles that the user has `named` with `--time-column`, then by a title such as `time`,
 * and then by the cells. Throws `invalid-value` unless there is exactly one match.
 */
export function findTimeColumns(head: TableHead, named: readonly string[] = []): TimeColumns {
  const { titles } = head;
  const timesOfDay = findColumnsMatching(head, (cell) => findTimeOfDayInCell(cell) !== undefined);
  const dates = findColumnsMatching(head, isDateCell).filter((at) => !timesOfDay.includes(at));
  const chosen = named.map((name) => findNamed(titles, name));
  const timeOfDayColumns = new Set([...timesOfDay, ...findColumnsMatching(head, isHour)]);
  // The user may name a date and a time-of-day column in either order. Sort the date first.
  const [first, second] = chosen.toSorted(
    (one, other) => Number(timeOfDayColumns.has(one)) - Number(timeOfDayColumns.has(other)),
  );
  const time =
    first !== undefined && !timesOfDay.includes(first)
      ? first
      : chooseOne(titles, findCandidates(head, dates, timesOfDay));
  const hasStandardTitle = isTimeTitle(titles[time] ?? '');
  // The time column has only dates if its cells have neither a time of day other than midnight nor an epoch timestamp.
  const isDateOnly = findColumnsMatching(head, (cell) => !/:|\d{9}/.test(cell.replace(midnight, ''))).includes(time);
  const timeOfDayCandidates = isDateOnly
    ? timesOfDay.filter((at) => (hasStandardTitle ? isTimeTitle : isBoundOrTime)(titles[at] ?? ''))
    : [];
  const namedTimeOfDay = first === time ? second : first;
  const timeOfDay =
    namedTimeOfDay ?? (timeOfDayCandidates.length > 0 ? chooseOne(titles, timeOfDayCandidates) : undefined);
  const intervalBounds = hasStandardTitle ? [] : [...dates, ...timesOfDay].filter((at) => isBound(titles[at] ?? ''));
  return { time, timeOfDay, intervalBounds };
}

/** Matches the midnight that spreadsheets and databases append to a date without a time of day. */
export const midnight = /[T ]0?0:00(?::00(?:\.0+)?)?$/;

function findCandidates(head: TableHead, dates: readonly number[], timesOfDay: readonly number[]): readonly number[] {
  const titled = head.titles.flatMap((title, at) => (isTimeTitle(title) && !timesOfDay.includes(at) ? [at] : []));
  const numericTimes = findColumnsMatching(head, isNumericTime).filter((at) => soundsLikeTime(head.titles[at] ?? ''));
  const epochs = numericTimes.filter((at) => head.sample.some((cells) => /^\d{9}/.test(cells[at] ?? '')));
  // A column with a title such as `time` is preferred even if its cells are invalid, so that the user gets an error
  // instead of times from another column. The exception is a column of small numbers, which are probably durations.
  const durations = findColumnsMatching(head, (cell) => /^\d{1,4}(?:[.,]\d+)?$/.test(cell));
  const candidatesByPriority = [
    titled.filter((at) => !durations.includes(at)),
    [...dates, ...epochs],
    numericTimes,
    titled,
  ];
  return candidatesByPriority.find((list) => list.length > 0) ?? [];
}

/**
 * Chooses among candidate columns, and throws unless one remains. If a row has the start and the end of an interval,
 * the start is its time.
 */
function chooseOne(titles: readonly string[], indexes: readonly number[]): number {
  const has = (word: RegExp, at: number): boolean => word.test(toWords(titles[at] ?? ''));
  const hasStart = indexes.some((at) => has(startWord, at));
  const [only, other] = hasStart ? indexes.filter((at) => !has(endWord, at)) : indexes;
  if (only !== undefined && other === undefined) return only;
  if (only === undefined) throw timeColumnError('no column has dates', titles);
  throw timeColumnError(
    'several columns have times',
    indexes.map((at) => titles[at] ?? ''),
  );
}

function findNamed(titles: readonly string[], name: string): number {
  const at = titles.findIndex((title) => toKey(title) === toKey(name));
  if (at < 0) throw timeColumnError(`there is no column ${name}`, titles);
  return at;
}

/**
 * Returns the columns in which at least half of the non-empty cells pass. A title that starts with an apostrophe is
 * always a property.
 */
function findColumnsMatching({ titles, sample }: TableHead, passes: (cell: string) => boolean): readonly number[] {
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

function timeColumnError(reason: string, titles: readonly string[]): ClusterError {
  return new ClusterError(
    'invalid-value',
    `${reason}: give --time-column with one of ${titles.slice(0, 20).join(', ')}`,
  );
}

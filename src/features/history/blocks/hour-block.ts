/**
 * Encoding of the hourly summaries of one device in the embedded history. A summary has the statistics (count, minimum,
 * sum and so on) of one property in one hour. Summaries speed up queries over long ranges, and are kept longer than the
 * raw readings.
 *
 * A block is a sequence of columns, sorted by property. Each column has its property, a part with the times and counts
 * of its hours, and a part with one list of values per summary field. The times part is empty if it equals that of the
 * previous column. Parts and lists are length-prefixed, so that a query skips what it does not need.
 *
 * An hour is *short* if it has at most two readings, and *long* otherwise. The first and last reading of a short hour
 * are all its readings, so its other fields can be derived from them. The first byte of a block is its version:
 * 1. Stores every field of every hour.
 * 2. The *short form*: stores only the readings of short hours, and every field of long hours.
 * 3. A *complete* block: the short form without any long hour. All raw readings can be recovered from it.
 */
import { must } from '../../../base/assert.ts';
import type { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { countSteps, type Sliced } from '../../../base/time/slices.ts';
import type { HistoryAggregate, HistoryValue } from '../api/history-data.ts';
import { hourMs } from '../machine/periods.ts';
import {
  addToSummary,
  joinSummaries,
  startSummary,
  type Summary,
  summarizeRange,
  valueToNumber,
} from '../machine/summary.ts';
import { beginBlock, checkEnd, checkRising, endBlock, openBlock, throwCorruptBlock, takePart } from './block-frame.ts';
import { type Column, isSelected } from './columns.ts';
import { findScale, readNumbers, writeNumbers } from './number-list.ts';
import { readString, writeString } from './string-list.ts';
import { readValues, writeValues } from './value-list.ts';

/** The summaries of one property of one device: one for each UTC hour that has readings, oldest first. */
export interface HourColumn {
  readonly property: string;
  readonly summaries: readonly Summary[];
}

/**
 * An `HourColumn` as parallel lists, one per summary field, with one item per hour. A field that was not decoded is
 * `undefined`. `increases` is the consumption that a meter has counted. `firstNumbers` and `lastNumbers` are the first
 * and last numeric readings, which differ from `firsts` and `lasts` if an hour also has strings.
 */
export interface HourLists {
  readonly property: string;
  readonly times: HourTimes;
  readonly mins: Field;
  readonly maxes: Field;
  readonly sums: Field;
  readonly increases: Field;
  readonly firsts: Field;
  readonly lasts: Field;
  readonly firstNumbers: Field;
  readonly lastNumbers: Field;
}

type Field = readonly HistoryValue[] | undefined;

/**
 * Number of columns in one time slice, after which a generator yields to other work. That many take a few milliseconds.
 */
export const columnsPerSlice = 256;

/** Block version of the short form. */
const shortVersion = 2;
/** The most readings that an hour can have for its first and last reading to describe it fully. */
const shortHourReadingsMax = 2;
/** Block version of a complete block. */
const completeVersion = 3;

/** Encodes the hourly summaries of the readings of one device. */
export function* encodeHours(columns: readonly Column[]): Sliced<Uint8Array> {
  const isSliceFull = countSteps(columnsPerSlice);
  const writer = beginBlock('hours');
  let previousColumn: readonly Summary[] = [];
  for (const column of columns) {
    previousColumn = writeColumn(writer, summarizeHours(column), previousColumn);
    if (isSliceFull()) yield;
  }
  return endBlock(writer);
}

/** Re-encodes a block in the short form if most of its hours are short. */
export function* shortenHours(block: Uint8Array): Sliced<Uint8Array> {
  const isSliceFull = countSteps(columnsPerSlice);
  let shortMinusLongHours = 0;
  for (const { times } of decodeHourLists(block, undefined, [])) {
    for (const count of times.counts) shortMinusLongHours += count <= shortHourReadingsMax ? 1 : -1;
    if (isSliceFull()) yield;
  }
  if (shortMinusLongHours <= 0) return block;
  const writer = beginBlock('hours', shortVersion);
  let previousColumn: readonly Summary[] = [];
  for (const column of decodeHours(block)) {
    previousColumn = writeColumn(writer, column, previousColumn, true);
    if (isSliceFull()) yield;
  }
  return endBlock(writer);
}

/**
 * Encodes all readings of a day as a complete block. Returns `undefined` if an hour has too many readings, or if there
 * are too many columns to decode in one time slice.
 */
export function encodeCompleteHours(columns: readonly Column[]): Uint8Array | undefined {
  if (columns.length > columnsPerSlice || columns.some(hasLongHour)) return undefined;
  const writer = beginBlock('hours', completeVersion);
  let previousColumn: readonly Summary[] = [];
  for (const column of columns) previousColumn = writeColumn(writer, summarizeHours(column), previousColumn, true);
  return endBlock(writer);
}

/** Whether any hour has more than `shortHourReadingsMax` readings. */
function hasLongHour({ timesMs }: Column): boolean {
  return timesMs.some((timeMs, at) => (timesMs[at + shortHourReadingsMax] ?? Infinity) < endOfHour(timeMs));
}

/** Whether a block was written by `encodeCompleteHours`. */
export function hasAllReadings(block: Uint8Array | undefined): boolean {
  return block?.[0] === completeVersion;
}

/** Recovers the raw readings that `paths` selects from a complete block. Throws `damaged`. */
export function completeHoursToColumns(block: Uint8Array, paths: readonly string[] | undefined): Column[] {
  return Array.from(decodeHourLists(block, paths, ['first', 'last']), ({ property, times, firsts, lasts }) => {
    const timesMs: number[] = [];
    const values: HistoryValue[] = [];
    for (const [at, count] of times.counts.entries()) {
      timesMs.push(times.firstsMs[at] ?? 0);
      values.push(valueAt(firsts, at));
      if (count === 1) continue;
      timesMs.push(times.lastsMs[at] ?? 0);
      values.push(valueAt(lasts, at));
    }
    return { property, timesMs, values };
  });
}

/**
 * Decodes the columns that `paths` selects. If `aggregates` is given, only the fields that they need are decoded, and
 * the others are meaningless. Throws `damaged` or `incompatible`.
 */
export function* decodeHours(
  block: Uint8Array,
  paths?: readonly string[],
  aggregates?: readonly HistoryAggregate[],
): Generator<HourColumn, undefined> {
  for (const lists of decodeHourLists(block, paths, aggregates)) {
    yield { property: lists.property, summaries: lists.times.counts.map((_, at) => hourToSummary(lists, at)) };
  }
}

/**
 * Like `decodeHours`, but without allocating an object per hour. Columns are yielded one by one, because all of them
 * might not fit in the heap.
 */
export function* decodeHourLists(
  block: Uint8Array,
  paths: readonly string[] | undefined,
  aggregates: readonly HistoryAggregate[] | undefined,
): Generator<HourLists, undefined> {
  const reader = openBlock(block, 'hours');
  let timesPart: ByteReader | undefined;
  let times: HourTimes | undefined;
  while (reader.remaining > 0) {
    const property = readString(reader);
    const columnTimes = takePart(reader, block);
    const fields = takePart(reader, block);
    if (columnTimes.remaining > 0) {
      timesPart = columnTimes;
      times = undefined;
    }
    if (!isSelected(property, paths)) continue;
    times ??= readTimes(timesPart ?? throwCorruptBlock('a column has no times'));
    yield readLists(fields, block, { property, times }, aggregates);
  }
  checkEnd(reader);
}

/**
 * Merges blocks that summarize disjoint readings of one device. If the readings of two blocks interleave within an
 * hour, the increase of that hour is an estimate. All other fields are exact. Only summaries for which `shouldKeep`
 * returns true are included.
 */
export function* mergeHours(
  blocks: readonly Uint8Array[],
  shouldKeep: (property: string, summary: Summary) => boolean = () => true,
): Sliced<Uint8Array> {
  const sources = blocks.toReversed().map((block) => decodeHours(block));
  const nextColumns = sources.map((source) => source.next().value);
  const writer = beginBlock('hours');
  const isSliceFull = countSteps(columnsPerSlice);
  let previousColumn: readonly Summary[] = [];
  for (
    let property = findFirstProperty(nextColumns);
    property !== undefined;
    property = findFirstProperty(nextColumns)
  ) {
    const summaries: Summary[] = [];
    for (const [at, head] of nextColumns.entries()) {
      if (head?.property !== property) continue;
      summaries.push(...head.summaries.filter((summary) => shouldKeep(head.property, summary)));
      nextColumns[at] = sources[at]?.next().value;
      if (isSliceFull()) yield;
    }
    if (summaries.length > 0) {
      previousColumn = writeColumn(writer, { property, summaries: joinByHour(summaries) }, previousColumn);
    }
  }
  return endBlock(writer);
}

function findFirstProperty(heads: readonly (HourColumn | undefined)[]): string | undefined {
  let first: string | undefined;
  for (const head of heads) {
    if (head !== undefined && (first === undefined || head.property < first)) first = head.property;
  }
  return first;
}

function joinByHour(parts: readonly Summary[]): Summary[] {
  const summaries: Summary[] = [];
  for (const part of parts.toSorted((left, right) => left.firstMs - right.firstMs)) {
    const previous = summaries.at(-1);
    if (previous === undefined || endOfHour(previous.firstMs) <= part.firstMs) summaries.push(part);
    else if (previous.lastMs < part.firstMs) joinSummaries(previous, part);
    else joinOverlapping(previous, part);
  }
  return summaries;
}

/**
 * Merges `later` into `earlier` when their times overlap. The increase assumes that the meter did not reset between
 * their readings.
 */
function joinOverlapping(earlier: Summary, later: Summary): void {
  // `joinSummaries` assumes that all readings of `later` come last. Save the fields that it overwrites, to correct them
  // below. `numbers` is the count of numeric readings.
  const { last, lastMs, lastNumber, increase, numbers } = earlier;
  joinSummaries(earlier, later);
  if (lastMs > later.lastMs) Object.assign(earlier, numbers > 0 ? { last, lastMs, lastNumber } : { last, lastMs });
  if (numbers === 0 || later.numbers === 0) return;
  earlier.increase = Math.max(increase, later.increase, Number(earlier.lastNumber) - Number(earlier.firstNumber));
}

function endOfHour(timeMs: number): number {
  return (Math.floor(timeMs / hourMs) + 1) * hourMs;
}

function summarizeHours(column: Column): HourColumn {
  const { property, timesMs, values } = column;
  const scale = findScale(values);
  const summaries: Summary[] = [];
  for (let start = 0, end = 1; start < timesMs.length; start = end, end += 1) {
    const endMs = endOfHour(timesMs[start] ?? 0);
    while (end < timesMs.length && (timesMs[end] ?? 0) < endMs) end += 1;
    const summary = summarizeRange(column, start, end);
    roundSums(summary, scale);
    summaries.push(summary);
  }
  return { property, summaries };
}

/**
 * Removes floating-point error from the sums, which cannot have more decimals than the readings. A rounded sum encodes
 * in two bytes instead of eight.
 */
function roundSums(summary: Summary, scale: number | undefined): void {
  if (scale === undefined) return;
  summary.sum = roundTo(summary.sum, scale);
  summary.increase = roundTo(summary.increase, scale);
}

function roundTo(number: number, scale: number): number {
  const scaled = Math.round(number * scale);
  // Adding zero turns -0 into 0.
  return Number.isSafeInteger(scaled) ? scaled / scale + 0 : number;
}

/**
 * Writes a column, and omits its times if they equal those of `previousColumn`. Returns its summaries, which the caller
 * passes as `previousColumn` for the next column. `isShort` selects the short form.
 */
function writeColumn(
  writer: ByteWriter,
  { property, summaries }: HourColumn,
  previousColumn: readonly Summary[],
  isShort = false,
): readonly Summary[] {
  writeString(writer, property);
  if (haveSameTimes(summaries, previousColumn)) writer.varint(0);
  else writeTimes(writer, summaries);
  const start = writer.beginBlock();
  for (const values of listFields(summaries, isShort)) {
    const fieldStart = writer.beginBlock();
    writeValues(writer, values);
    writer.endBlock(fieldStart);
  }
  writer.endBlock(start);
  return summaries;
}

function haveSameTimes(left: readonly Summary[], right: readonly Summary[]): boolean {
  return (
    left.length === right.length &&
    left.every(({ firstMs, lastMs, count, numbers }, at) => {
      const other = must(right[at], 'lists of one length');
      return firstMs === other.firstMs && lastMs === other.lastMs && count === other.count && numbers === other.numbers;
    })
  );
}

function writeTimes(writer: ByteWriter, summaries: readonly Summary[]): void {
  const start = writer.beginBlock();
  writer.varint(summaries.length);
  writeNumbers(
    writer,
    summaries.map(({ firstMs }) => firstMs),
  );
  writeNumbers(
    writer,
    summaries.map(({ lastMs }) => lastMs),
  );
  writeNumbers(
    writer,
    summaries.map(({ count }) => count),
  );
  writeNumbers(
    writer,
    summaries.map(({ count, numbers }) => count - numbers),
  );
  writer.endBlock(start);
}

/**
 * Returns the value lists of a column in their stored order. The first and last number are only stored for hours with
 * both strings and numbers. Otherwise they follow from the first and last reading.
 */
function listFields(summaries: readonly Summary[], isShort: boolean): HistoryValue[][] {
  const longHours = isShort ? summaries.filter(({ count }) => count > shortHourReadingsMax) : summaries;
  return [
    longHours.map(({ min }) => min),
    longHours.map(({ max }) => max),
    longHours.map(({ sum }) => sum),
    longHours.map(({ increase }) => increase),
    summaries.map(({ first }) => first),
    summaries.filter(({ count }) => !isShort || count > 1).map(({ last }) => last),
    summaries.filter(isMixed).flatMap(({ firstNumber, lastNumber }) => [firstNumber, lastNumber]),
  ];
}

function isMixed({ count, numbers }: Summary): boolean {
  return numbers > 0 && numbers < count;
}

interface HourTimes {
  readonly firstsMs: readonly number[];
  readonly lastsMs: readonly number[];
  readonly counts: readonly number[];
  /** Number of string readings in each hour. */
  readonly stringCounts: readonly number[];
}

function readTimes(part: ByteReader): HourTimes {
  const hours = part.varint();
  const firstsMs = readNumbers(part, hours);
  const lastsMs = readNumbers(part, hours);
  const counts = readNumbers(part, hours);
  const stringCounts = readNumbers(part, hours);
  checkEnd(part);
  checkRising(firstsMs);
  checkRising(lastsMs);
  return { firstsMs, lastsMs, counts, stringCounts };
}

/** Reads the value lists of a column in the order of `listFields`, and skips those that `aggregates` does not need. */
function readLists(
  part: ByteReader,
  block: Uint8Array,
  { property, times }: Pick<HourLists, 'property' | 'times'>,
  aggregates: readonly HistoryAggregate[] | undefined,
): HourLists {
  const { counts } = times;
  const isShort = block[0] === shortVersion || hasAllReadings(block);
  const needs = (...names: readonly HistoryAggregate[]): boolean =>
    aggregates === undefined || names.some((name) => aggregates.includes(name));
  const readField = (count: number, isNeeded: boolean): HistoryValue[] | undefined => {
    const field = takePart(part, block);
    if (!isNeeded) return undefined;
    const values = readValues(field, count);
    checkEnd(field);
    return values;
  };
  const hours = counts.length;
  // The length of a list that the short form stores only for hours with more than `threshold` readings.
  const countAbove = (threshold: number): number =>
    isShort ? counts.filter((count) => count > threshold).length : hours;
  const longHourCount = countAbove(shortHourReadingsMax);
  const needsDerivation = isShort && needs('min', 'max', 'sum', 'mean', 'first', 'last', 'increase');
  const stored = {
    mins: readField(longHourCount, needs('min')),
    maxes: readField(longHourCount, needs('max')),
    sums: readField(longHourCount, needs('sum', 'mean')),
    increases: readField(longHourCount, needs('increase')),
    firsts: readField(hours, needsDerivation || needs('first', 'increase')),
    lasts: readField(countAbove(1), needsDerivation || needs('last', 'increase')),
  };
  const { mins, maxes, sums, increases, firsts, lasts } = needsDerivation ? deriveFields(stored, counts) : stored;
  const mixed = listMixed(times);
  // The first and the last number of each hour that has both strings and numbers, in pairs.
  const mixedHourNumbers = readField(2 * mixed.length, needs('increase'));
  checkEnd(part);
  const lists = {
    property,
    times,
    mins,
    maxes,
    sums,
    increases,
    firsts,
    lasts,
    firstNumbers: firsts,
    lastNumbers: lasts,
  };
  if (mixed.length === 0) return lists;
  const [firstNumbers, lastNumbers] = [firsts?.slice(), lasts?.slice()];
  if (mixedHourNumbers !== undefined && firstNumbers !== undefined && lastNumbers !== undefined) {
    for (const [index, at] of mixed.entries()) {
      firstNumbers[at] = mixedHourNumbers[2 * index] ?? 0;
      lastNumbers[at] = mixedHourNumbers[2 * index + 1] ?? 0;
    }
  }
  return { ...lists, firstNumbers, lastNumbers };
}

/** Returns the indexes of the hours that have both strings and numbers. */
function listMixed({ counts, stringCounts: texts }: HourTimes): readonly number[] {
  const mixed: number[] = [];
  for (let at = 0; at < counts.length; at += 1) {
    const stringCount = texts[at] ?? 0;
    if (stringCount > 0 && stringCount < (counts[at] ?? 0)) mixed.push(at);
  }
  return mixed;
}

type StoredFields = Pick<HourLists, 'mins' | 'maxes' | 'sums' | 'increases' | 'firsts' | 'lasts'>;

/** Computes the fields that the short form omits. */
function deriveFields(stored: StoredFields, counts: readonly number[]): StoredFields {
  const needsSums = stored.sums !== undefined || stored.increases !== undefined;
  const lasts: HistoryValue[] = [];
  let lastAt = 0;
  const derived = counts.map((count, at) => {
    const first = valueAt(stored.firsts, at);
    const last = count > 1 ? valueAt(stored.lasts, lastAt++) : first;
    lasts.push(last);
    if (count > shortHourReadingsMax) return undefined;
    const summary = startSummary(0, first);
    if (count > 1) addToSummary(summary, 0, last);
    if (needsSums) roundSums(summary, findScale([first, last]));
    return summary;
  });
  // Builds a full list: the derived value for each short hour, and the next stored value for each long one.
  const fill = (field: Field, name: 'min' | 'max' | 'sum' | 'increase'): Field => {
    let at = 0;
    return field && derived.map((summary) => summary?.[name] ?? valueAt(field, at++));
  };
  return {
    mins: fill(stored.mins, 'min'),
    maxes: fill(stored.maxes, 'max'),
    sums: fill(stored.sums, 'sum'),
    increases: fill(stored.increases, 'increase'),
    firsts: stored.firsts,
    lasts,
  };
}

/** Combines the hours with indexes in the non-empty range [`start`, `end`) into one summary. */
export function hoursToSummary(lists: HourLists, start: number, end: number): Summary {
  const summary = hourToSummary(lists, start);
  const { counts, stringCounts: texts } = lists.times;
  let at = start + 1;
  // Fast path without an object per hour, to spare the garbage collector. It cannot handle strings or `increase`, and
  // stops before the last hour, which supplies the last reading.
  const fastPathEnd = lists.increases === undefined && summary.numbers > 0 ? end - 1 : start;
  for (; at < fastPathEnd && texts[at] === 0; at += 1) {
    const min = toNumber(lists.mins?.[at]);
    const max = toNumber(lists.maxes?.[at]);
    if (min < summary.min) summary.min = min;
    if (max > summary.max) summary.max = max;
    summary.sum += Number(valueAt(lists.sums, at));
    summary.count += counts[at] ?? 0;
    summary.numbers += counts[at] ?? 0;
  }
  for (; at < end; at += 1) joinSummaries(summary, hourToSummary(lists, at));
  return summary;
}

function hourToSummary(lists: HourLists, at: number): Summary {
  const { firstsMs, lastsMs, counts, stringCounts: texts } = lists.times;
  const count = counts[at] ?? 0;
  return {
    count,
    first: valueAt(lists.firsts, at),
    firstMs: firstsMs[at] ?? 0,
    last: valueAt(lists.lasts, at),
    lastMs: lastsMs[at] ?? 0,
    numbers: count - (texts[at] ?? 0),
    min: toNumber(lists.mins?.[at]),
    max: toNumber(lists.maxes?.[at]),
    sum: Number(valueAt(lists.sums, at)),
    firstNumber: toNumber(lists.firstNumbers?.[at]),
    lastNumber: toNumber(lists.lastNumbers?.[at]),
    increase: Number(valueAt(lists.increases, at)),
  };
}

function valueAt(field: Field, at: number): HistoryValue {
  return field?.[at] ?? 0;
}

function toNumber(value: HistoryValue | undefined): number | bigint {
  return value === undefined ? 0 : (valueToNumber(value) ?? 0);
}

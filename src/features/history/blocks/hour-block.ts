import { must } from '../../../base/assert.js';
import type { ByteReader, ByteWriter } from '../../../base/bytes.js';
import { countSteps, type Sliced } from '../../../base/time/slices.js';
import type { HistoryAggregate, HistoryValue } from '../api/history-data.js';
import { hourMs } from '../machine/periods.js';
import {
  addToSummary,
  joinSummaries,
  startSummary,
  type Summary,
  summarizeRange,
  valueToNumber,
} from '../machine/summary.js';
import { beginBlock, checkEnd, checkRising, endBlock, openBlock, refuseBlock, takePart } from './block-frame.js';
import { type Column, isSelected } from './columns.js';
import { findScale, readNumbers, writeNumbers } from './number-list.js';
import { readText, writeText } from './text-list.js';
import { readValues, writeValues } from './value-list.js';

/** The summaries of one property of one device, for each hour of UTC that has readings, oldest first. */
export interface HourColumn {
  readonly property: string;
  readonly summaries: readonly Summary[];
}

/** The same as a list for each field, with one item for each hour. A field that was not read has no list. */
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

/** Columns of hourly summaries that take a few milliseconds. */
export const columnsPerSlice = 256;

/** In this version, an hour with up to `endsMax` readings has only these. Its other fields follow from them. */
const shortVersion = 2;
const endsMax = 2;
/** The short form of a block that has only such hours, and so holds every reading. */
const completeVersion = 3;

/** Encodes the hourly summaries of the readings of one device. */
export function* encodeHours(columns: readonly Column[]): Sliced<Uint8Array> {
  const isFull = countSteps(columnsPerSlice);
  const writer = beginBlock('hours');
  let before: readonly Summary[] = [];
  for (const column of columns) {
    before = writeColumn(writer, summarizeHours(column), before);
    if (isFull()) yield;
  }
  return endBlock(writer);
}

/** The block in its short form, if most of its hours have few readings. Release 98126cf8 cannot read that. */
export function* shortenHours(block: Uint8Array): Sliced<Uint8Array> {
  const isFull = countSteps(columnsPerSlice);
  let balance = 0;
  for (const { times } of decodeHourLists(block, undefined, [])) {
    for (const count of times.counts) balance += count <= endsMax ? 1 : -1;
    if (isFull()) yield;
  }
  if (balance <= 0) return block;
  const writer = beginBlock('hours', shortVersion);
  let before: readonly Summary[] = [];
  for (const column of decodeHours(block)) {
    before = writeColumn(writer, column, before, true);
    if (isFull()) yield;
  }
  return endBlock(writer);
}

/** The summaries of all readings of a day, if these can be read from them again within one slice. Release 98126cf8 cannot read that. */
export function encodeCompleteHours(columns: readonly Column[]): Uint8Array | undefined {
  if (columns.length > columnsPerSlice || columns.some(hasLongHour)) return undefined;
  const writer = beginBlock('hours', completeVersion);
  let before: readonly Summary[] = [];
  for (const column of columns) before = writeColumn(writer, summarizeHours(column), before, true);
  return endBlock(writer);
}

function hasLongHour({ timesMs }: Column): boolean {
  return timesMs.some((timeMs, at) => (timesMs[at + endsMax] ?? Infinity) < endOfHour(timeMs));
}

/** Says whether a block is from `encodeCompleteHours`. */
export function isComplete(block: Uint8Array | undefined): boolean {
  return block?.[0] === completeVersion;
}

/** The readings of a complete block that the paths select. Throws `damaged`. */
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
 * Decodes the columns that the paths select. With `aggregates`, it reads only the fields that these need, and the others mean nothing.
 * Throws `damaged` or `incompatible`.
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

/** Like `decodeHours`, without an object for each hour. A block can have more columns than the heap holds, so they come one by one. */
export function* decodeHourLists(
  block: Uint8Array,
  paths: readonly string[] | undefined,
  aggregates: readonly HistoryAggregate[] | undefined,
): Generator<HourLists, undefined> {
  const reader = openBlock(block, 'hours');
  let timesPart: ByteReader | undefined;
  let times: HourTimes | undefined;
  while (reader.remaining > 0) {
    const property = readText(reader);
    const ownTimes = takePart(reader, block);
    const fields = takePart(reader, block);
    if (ownTimes.remaining > 0) {
      timesPart = ownTimes;
      times = undefined;
    }
    if (!isSelected(property, paths)) continue;
    times ??= readTimes(timesPart ?? refuseBlock('a column has no times'));
    yield readLists(fields, block, { property, times }, aggregates);
  }
  checkEnd(reader);
}

/**
 * Joins blocks that summarize different readings of one device. If the readings of two blocks alternate within an hour, the
 * increase of that hour is an estimate. All other fields are exact. `stays` chooses the summaries.
 */
export function* mergeHours(
  blocks: readonly Uint8Array[],
  stays: (property: string, summary: Summary) => boolean = () => true,
): Sliced<Uint8Array> {
  const sources = blocks.toReversed().map((block) => decodeHours(block));
  const heads = sources.map((source) => source.next().value);
  const writer = beginBlock('hours');
  const isFull = countSteps(columnsPerSlice);
  let before: readonly Summary[] = [];
  for (let property = findFirstProperty(heads); property !== undefined; property = findFirstProperty(heads)) {
    const parts: Summary[] = [];
    for (const [at, head] of heads.entries()) {
      if (head?.property !== property) continue;
      parts.push(...head.summaries.filter((summary) => stays(head.property, summary)));
      heads[at] = sources[at]?.next().value;
      if (isFull()) yield;
    }
    if (parts.length > 0) before = writeColumn(writer, { property, summaries: joinByHour(parts) }, before);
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
    const before = summaries.at(-1);
    if (before === undefined || endOfHour(before.firstMs) <= part.firstMs) summaries.push(part);
    else if (before.lastMs < part.firstMs) joinSummaries(before, part);
    else joinOverlapping(before, part);
  }
  return summaries;
}

/** The increase assumes that the meter had no new start between the readings of the two. */
function joinOverlapping(earlier: Summary, later: Summary): void {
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

/** The true sum has no more decimals than the readings. Without the error of the additions it takes two bytes instead of eight. */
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

/** Returns its summaries, which are `before` for the next column. */
function writeColumn(
  writer: ByteWriter,
  { property, summaries }: HourColumn,
  before: readonly Summary[],
  isShort = false,
): readonly Summary[] {
  writeText(writer, property);
  if (haveSameTimes(summaries, before)) writer.varint(0);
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

/** The first and the last number follow from the first and the last reading, unless the hour has both texts and numbers. */
function listFields(summaries: readonly Summary[], isShort: boolean): HistoryValue[][] {
  const long = isShort ? summaries.filter(({ count }) => count > endsMax) : summaries;
  return [
    long.map(({ min }) => min),
    long.map(({ max }) => max),
    long.map(({ sum }) => sum),
    long.map(({ increase }) => increase),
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
  readonly texts: readonly number[];
}

function readTimes(part: ByteReader): HourTimes {
  const hours = part.varint();
  const firstsMs = readNumbers(part, hours);
  const lastsMs = readNumbers(part, hours);
  const counts = readNumbers(part, hours);
  const texts = readNumbers(part, hours);
  checkEnd(part);
  checkRising(firstsMs);
  checkRising(lastsMs);
  return { firstsMs, lastsMs, counts, texts };
}

function readLists(
  part: ByteReader,
  block: Uint8Array,
  { property, times }: Pick<HourLists, 'property' | 'times'>,
  aggregates: readonly HistoryAggregate[] | undefined,
): HourLists {
  const { counts } = times;
  const isShort = block[0] === shortVersion || isComplete(block);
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
  const countAbove = (least: number): number => (isShort ? counts.filter((count) => count > least).length : hours);
  const long = countAbove(endsMax);
  const derives = isShort && needs('min', 'max', 'sum', 'mean', 'first', 'last', 'increase');
  const stored = {
    mins: readField(long, needs('min')),
    maxes: readField(long, needs('max')),
    sums: readField(long, needs('sum', 'mean')),
    increases: readField(long, needs('increase')),
    firsts: readField(hours, derives || needs('first', 'increase')),
    lasts: readField(countAbove(1), derives || needs('last', 'increase')),
  };
  const { mins, maxes, sums, increases, firsts, lasts } = derives ? deriveFields(stored, counts) : stored;
  const mixed = listMixed(times);
  const ends = readField(2 * mixed.length, needs('increase'));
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
  if (ends !== undefined && firstNumbers !== undefined && lastNumbers !== undefined) {
    for (const [index, at] of mixed.entries()) {
      firstNumbers[at] = ends[2 * index] ?? 0;
      lastNumbers[at] = ends[2 * index + 1] ?? 0;
    }
  }
  return { ...lists, firstNumbers, lastNumbers };
}

/** The places of the hours that have both texts and numbers. */
function listMixed({ counts, texts }: HourTimes): readonly number[] {
  const mixed: number[] = [];
  for (let at = 0; at < counts.length; at += 1) {
    const textCount = texts[at] ?? 0;
    if (textCount > 0 && textCount < (counts[at] ?? 0)) mixed.push(at);
  }
  return mixed;
}

type StoredFields = Pick<HourLists, 'mins' | 'maxes' | 'sums' | 'increases' | 'firsts' | 'lasts'>;

/** Adds what the short form leaves out. */
function deriveFields(stored: StoredFields, counts: readonly number[]): StoredFields {
  const needsSums = stored.sums !== undefined || stored.increases !== undefined;
  const lasts: HistoryValue[] = [];
  let lastAt = 0;
  const derived = counts.map((count, at) => {
    const first = valueAt(stored.firsts, at);
    const last = count > 1 ? valueAt(stored.lasts, lastAt++) : first;
    lasts.push(last);
    if (count > endsMax) return undefined;
    const summary = startSummary(0, first);
    if (count > 1) addToSummary(summary, 0, last);
    if (needsSums) roundSums(summary, findScale([first, last]));
    return summary;
  });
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

/** The summary of the hours from `start` to before `end`, which are at least one. */
export function hoursToSummary(lists: HourLists, start: number, end: number): Summary {
  const summary = hourToSummary(lists, start);
  const { counts, texts } = lists.times;
  let at = start + 1;
  // An object for each hour keeps the collector busy. Only texts and meters need one, and the last hour for its last reading.
  const plainEnd = lists.increases === undefined && summary.numbers > 0 ? end - 1 : start;
  for (; at < plainEnd && texts[at] === 0; at += 1) {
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
  const { firstsMs, lastsMs, counts, texts } = lists.times;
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

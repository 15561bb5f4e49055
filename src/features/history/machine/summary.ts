import type { HistoryValue } from '../api/history-data.ts';

/**
 * Statistics of the readings of one property of one device in a period. History stores return them instead of single
 * readings, and queries compute their aggregates from them. Adjacent summaries can be joined.
 */
export interface Summary {
  /** Number of readings of any type; at least 1. */
  count: number;
  first: HistoryValue;
  firstMs: number;
  last: HistoryValue;
  lastMs: number;
  /**
   * Number of numeric readings: numbers, long integers, and booleans as 0 and 1. While it is 0, the fields below are
   * meaningless.
   */
  numbers: number;
  min: number | bigint;
  max: number | bigint;
  sum: number;
  firstNumber: number | bigint;
  lastNumber: number | bigint;
  /**
   * The consumption if the property is a meter, which counts upwards: the sum of `meterStep` from `firstNumber` to
   * `lastNumber`. It exceeds their difference by the sum of the numbers that preceded a fall.
   */
  increase: number;
}

/**
 * Marker among the readings of a meter. The next number comes from a different meter, so the step to it does not count
 * as consumption.
 */
export const replacedMarker = 'meter replaced';

/** The numeric value of a reading, or `undefined` for a string. */
export function valueToNumber(value: HistoryValue): number | bigint | undefined {
  if (typeof value === 'boolean') return value ? 1 : 0;
  return typeof value === 'string' ? undefined : value;
}

/**
 * The increase between two readings, assuming that every fall is a restart at 0. Stored summaries and databases use
 * this rule; `MeterCounter` corrects their results.
 */
export function meterStep(before: number | bigint, after: number | bigint): number {
  if (after < before) return Number(after);
  if (typeof before === 'number' && typeof after === 'number') return after - before;
  // Converting long integers to `number` would drop the low digits, which make up the step.
  return isWhole(before) && isWhole(after) ? Number(BigInt(after) - BigInt(before)) : Number(after) - Number(before);
}

function isWhole(number: number | bigint): boolean {
  return typeof number === 'bigint' || Number.isInteger(number);
}

/** The summary of one reading. */
export function startSummary(timeMs: number, value: HistoryValue): Summary {
  const number = valueToNumber(value) ?? 0;
  return {
    count: 1,
    first: value,
    firstMs: timeMs,
    last: value,
    lastMs: timeMs,
    numbers: typeof value === 'string' ? 0 : 1,
    min: number,
    max: number,
    sum: Number(number),
    firstNumber: number,
    lastNumber: number,
    increase: 0,
  };
}

/** Adds a reading that is later than all in the summary. */
export function addToSummary(summary: Summary, timeMs: number, value: HistoryValue): void {
  const isReplaced = summary.last === replacedMarker;
  summary.count += 1;
  summary.last = value;
  summary.lastMs = timeMs;
  const number = valueToNumber(value);
  if (number === undefined) return;
  if (summary.numbers === 0) {
    summary.min = summary.max = summary.firstNumber = number;
    summary.sum = Number(number);
    summary.increase = 0;
  } else {
    if (number < summary.min) summary.min = number;
    if (number > summary.max) summary.max = number;
    summary.sum += Number(number);
    if (!isReplaced) summary.increase += meterStep(summary.lastNumber, number);
  }
  summary.lastNumber = number;
  summary.numbers += 1;
}

/** Summarizes the readings from index `start` to `end` (exclusive). The range must not be empty. */
export function summarizeRange(
  readings: { readonly timesMs: readonly number[]; readonly values: readonly HistoryValue[] },
  start: number,
  end: number,
): Summary {
  const { timesMs, values } = readings;
  const summary = startSummary(timesMs[start] ?? 0, values[start] ?? 0);
  for (let at = start + 1; at < end; at += 1) addToSummary(summary, timesMs[at] ?? 0, values[at] ?? 0);
  return summary;
}

/** Adds to `earlier` a summary of later readings of the same device and property. */
export function joinSummaries(earlier: Summary, later: Readonly<Summary>): void {
  const isReplaced = earlier.last === replacedMarker || later.first === replacedMarker;
  earlier.count += later.count;
  earlier.last = later.last;
  earlier.lastMs = later.lastMs;
  if (later.numbers === 0) return;
  if (earlier.numbers === 0) {
    earlier.min = later.min;
    earlier.max = later.max;
    earlier.sum = later.sum;
    earlier.firstNumber = later.firstNumber;
    earlier.increase = later.increase;
  } else {
    if (later.min < earlier.min) earlier.min = later.min;
    if (later.max > earlier.max) earlier.max = later.max;
    earlier.sum += later.sum;
    earlier.increase += (isReplaced ? 0 : meterStep(earlier.lastNumber, later.firstNumber)) + later.increase;
  }
  earlier.lastNumber = later.lastNumber;
  earlier.numbers += later.numbers;
}

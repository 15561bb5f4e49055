/**
 * Divides the time range of a history query into periods, the buckets for which aggregates are computed. A period has a
 * fixed length, or is a calendar day, week or month in a time zone.
 */
import { timeToDate } from '../../../base/date-text.ts';
import { ClusterError } from '../../../base/errors.ts';
import { finishNow, type Sliced } from '../../../base/time/slices.ts';
import { zoneToOffsets } from '../../../base/time/zone-offsets.ts';
import { historyLimits } from './query-cost.ts';

/** One hour, which is the length of the periods that have stored summaries. */
export const hourMs = 3_600_000;

const dayMs = 24 * hourMs;

/**
 * Largest distance of a range from 1970. It is a little below the limit of `Date`, to leave room for the periods around
 * the range.
 */
const timeMsMax = 8e15;

type CalendarUnit = 'day' | 'week' | 'month';

/** How a time range is divided into periods. */
export interface PeriodPlan {
  readonly fromMs: number;
  /** Exclusive. */
  readonly toMs: number;
  /**
   * Length of a period. Fixed lengths are in milliseconds, and aligned to 1970 in UTC. `undefined` means a single
   * period.
   */
  readonly every: number | CalendarUnit | undefined;
  /** @defaultValue 'UTC' */
  readonly zone?: string | undefined;
}

/**
 * The start of each period that overlaps the range, in ascending order. The first may be before the range. Throws
 * `invalid-value` or `too-large`.
 */
export function listPeriods(plan: PeriodPlan): number[] {
  return finishNow(listPeriodsInSlices(plan));
}

/** Like `listPeriods`, but yields regularly, because computing the offsets of a time zone is slow. */
export function* listPeriodsInSlices({ fromMs, toMs, every, zone = 'UTC' }: PeriodPlan): Sliced<number[]> {
  const offsetAt = openZone(zone);
  if (!(Math.abs(fromMs) <= timeMsMax && Math.abs(toMs) <= timeMsMax)) {
    throw new ClusterError('invalid-value', `from and to must be dates, but they are ${fromMs} and ${toMs}`);
  }
  if (fromMs >= toMs) return [];
  if (every === undefined) return [fromMs];
  if (typeof every === 'string') return yield* listCalendarPeriods(fromMs, toMs, every, offsetAt);
  if (!Number.isSafeInteger(every) || every < 1) {
    throw new ClusterError('invalid-value', `every: give an integer of milliseconds from 1 on, not ${every}`);
  }
  const firstMs = fromMs - modulo(fromMs, every);
  const length = Math.ceil((toMs - firstMs) / every);
  checkCount(length, historyLimits.periodsMax);
  return Array.from({ length }, (_, at) => firstMs + at * every);
}

/** Counts the items of an ascending list that are before `timeMs`. */
export function countBefore(timesMs: readonly number[], timeMs: number): number {
  let low = 0;
  let high = timesMs.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((timesMs[middle] ?? 0) < timeMs) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** The index of the period that contains a time, or -1 before the first period. */
export function findPeriod(startsMs: readonly number[], timeMs: number): number {
  const before = countBefore(startsMs, timeMs);
  return startsMs[before] === timeMs ? before : before - 1;
}

/** Returns the offset of a time zone from UTC at a time, in milliseconds. */
type Offsets = (timeMs: number) => number;

function openZone(zone: string): Offsets {
  try {
    return zoneToOffsets(zone);
  } catch (cause) {
    throw new ClusterError('invalid-value', `zone: give a name such as Europe/Berlin, not ${JSON.stringify(zone)}`, {
      cause,
    });
  }
}

function checkCount(count: number, countMax: number): void {
  if (count <= countMax) return;
  throw new ClusterError(
    'too-large',
    `the range has ${count} periods, and the limit is ${countMax}: choose a longer \`every\` or a shorter range`,
  );
}

const calendarPeriodsPerSlice = 128;
const meanDays = { day: 1, week: 7, month: 30.436875 } as const;

/** Lists the starts of local days, weeks or months. A `day` is a local date, counted in days since 1970. */
function* listCalendarPeriods(fromMs: number, toMs: number, unit: CalendarUnit, offsetAt: Offsets): Sliced<number[]> {
  checkCount(Math.ceil((toMs - fromMs) / dayMs / meanDays[unit]), historyLimits.calendarPeriodsMax);
  const startsMs: number[] = [];
  let day = firstDayOf(unit, Math.floor((fromMs + offsetAt(fromMs)) / dayMs));
  for (; ; day = firstDayOf(unit, day + Math.ceil(meanDays[unit]))) {
    const startMs = startOfDay(day, offsetAt);
    if (startMs >= toMs) return startsMs;
    // A zone can skip a whole day. Its clocks can also go back across midnight, to a day whose period has already
    // ended.
    if (startMs <= fromMs || startMs === startsMs.at(-1)) startsMs.pop();
    if (startsMs.push(startMs) % calendarPeriodsPerSlice === 0) yield;
  }
}

function firstDayOf(unit: CalendarUnit, day: number): number {
  if (unit === 'day') return day;
  // The first day of 1970 was a Thursday.
  return unit === 'week' ? day - modulo(day + 3, 7) : day + 1 - timeToDate(day * dayMs).getUTCDate();
}

/**
 * The first moment at which the clocks of the zone show this day or a later one. Some days have no midnight, and some
 * have two.
 */
function startOfDay(day: number, offsetAt: Offsets): number {
  const midnightMs = day * dayMs;
  let lowMs = midnightMs - dayMs;
  let highMs = midnightMs + dayMs;
  const offsetBeforeMs = offsetAt(lowMs);
  if (offsetAt(midnightMs - offsetBeforeMs) === offsetBeforeMs) return midnightMs - offsetBeforeMs;
  // The clocks change before the old midnight. The search finds that moment.
  while (highMs - lowMs > 1000) {
    const middleMs = lowMs + Math.floor((highMs - lowMs) / 2000) * 1000;
    if (offsetAt(middleMs) === offsetBeforeMs) lowMs = middleMs;
    else highMs = middleMs;
  }
  return Math.max(highMs, midnightMs - offsetAt(highMs));
}

function modulo(number: number, divisor: number): number {
  const remainder = number % divisor;
  return remainder < 0 ? remainder + divisor : remainder;
}

import { timeToDate } from '../../../base/date-text.js';
import { ClusterError } from '../../../base/errors.js';
import { finishNow, type Sliced } from '../../../base/time/slices.js';
import { zoneToOffsets } from '../../../base/time/zone-offsets.js';
import { historyLimits } from './query-cost.js';

/** The length of the periods that have stored summaries. */
export const hourMs = 3_600_000;

const dayMs = 24 * hourMs;

/** A date can be a little further from 1970. The rest is space for the periods around a range. */
const timeMsMax = 8e15;

type CalendarUnit = 'day' | 'week' | 'month';

/** How a range is cut into periods. */
export interface PeriodPlan {
  readonly fromMs: number;
  /** Not included. */
  readonly toMs: number;
  /** Fixed lengths in milliseconds count from 1970 in UTC. `undefined` makes one period. */
  readonly every: number | CalendarUnit | undefined;
  /** @defaultValue 'UTC' */
  readonly zone?: string | undefined;
}

/** The start of each period that overlaps the range, rising. The first may lie before the range. Throws `invalid-value` or `too-large`. */
export function listPeriods(plan: PeriodPlan): number[] {
  return finishNow(listPeriodsInSlices(plan));
}

/** The same in slices, because the offsets of a zone take long. */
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

/** The number of items of a rising list that are before a time. */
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

/** The index of the period that a time belongs to; -1 before the first one. */
export function findPeriod(startsMs: readonly number[], timeMs: number): number {
  const before = countBefore(startsMs, timeMs);
  return startsMs[before] === timeMs ? before : before - 1;
}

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

/** A day is the number of a local date since 1970. */
function* listCalendarPeriods(fromMs: number, toMs: number, unit: CalendarUnit, offsetAt: Offsets): Sliced<number[]> {
  checkCount(Math.ceil((toMs - fromMs) / dayMs / meanDays[unit]), historyLimits.calendarPeriodsMax);
  const startsMs: number[] = [];
  let day = firstDayOf(unit, Math.floor((fromMs + offsetAt(fromMs)) / dayMs));
  for (; ; day = firstDayOf(unit, day + Math.ceil(meanDays[unit]))) {
    const startMs = startOfDay(day, offsetAt);
    if (startMs >= toMs) return startsMs;
    // A zone can skip a whole day. And after midnight its clocks can go back to the day before, whose period has ended.
    if (startMs <= fromMs || startMs === startsMs.at(-1)) startsMs.pop();
    if (startsMs.push(startMs) % calendarPeriodsPerSlice === 0) yield;
  }
}

function firstDayOf(unit: CalendarUnit, day: number): number {
  if (unit === 'day') return day;
  // The first day of 1970 was a Thursday.
  return unit === 'week' ? day - modulo(day + 3, 7) : day + 1 - timeToDate(day * dayMs).getUTCDate();
}

/** The first moment at which the clocks of the zone show this day or a later one. Some days have no midnight, and some have two. */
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
  const rest = number % divisor;
  return rest < 0 ? rest + divisor : rest;
}

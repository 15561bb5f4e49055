/// <reference lib="esnext.temporal" />
import { isDate } from '../base/data.ts';

/** A duration as a string with its unit, such as `500ms`, `30s`, `5m`, `2h` or `30d`. */
export type DurationText = `${number}${'ms' | 's' | 'm' | 'h' | 'd'}`;

/**
 * A length of time: a string with its unit, such as `500ms`, `30s`, `5m`, `2h` or `30d`, or a `Temporal.Duration`. A
 * day has 24 hours. Months and years are refused, because their length varies.
 */
export type Duration = DurationText | TemporalDuration;

/** A `Temporal.Duration`. It is described by its shape, so that a program compiles without the types of Temporal. */
export interface TemporalDuration
  extends
    Readonly<Record<'years' | 'months' | 'weeks' | 'days' | 'hours' | 'minutes' | 'seconds', number>>,
    Readonly<Record<'milliseconds' | 'microseconds' | 'nanoseconds' | 'sign', number>> {
  readonly [Symbol.toStringTag]: 'Temporal.Duration';
}

/** A `Temporal.Instant` or `Temporal.ZonedDateTime`. */
export interface TemporalTime {
  readonly [Symbol.toStringTag]: 'Temporal.Instant' | 'Temporal.ZonedDateTime';
  readonly epochMilliseconds: number;
}

/**
 * A point in time: a `Date`, a `Temporal.Instant`, a `Temporal.ZonedDateTime`, an ISO string with an offset such as
 * `2027-01-31T08:00Z`, or milliseconds since 1970.
 */
export type Time = Date | TemporalTime | string | number;

/**
 * A size with its unit, such as `64KiB` or `1GB`. Each unit is 1024 times the one before it, with or without the `i`.
 */
export type Size = `${number}${'B' | `${'K' | 'M' | 'G' | 'T'}${'B' | 'iB'}`}`;

/** The unit of a number that is given without one, or `refused` if a unit is required. */
export type BareUnit = 'ms' | 's' | 'refused';

/** Each entry is the unit's symbol, its length in milliseconds, and its accepted spellings. */
const timeUnits = [
  ['d', 86_400_000, /^(?:d|days?)$/i],
  ['h', 3_600_000, /^(?:h|hours?)$/i],
  ['m', 60_000, /^(?:m|mins?|minutes?)$/i],
  ['s', 1000, /^(?:s|secs?|seconds?)$/i],
  ['ms', 1, /^ms$/i],
] as const;

/** Parses a duration such as `30s`, `1.5h` or `2 min` into whole milliseconds. Returns `undefined` if it is invalid. */
export function findDurationMs(text: string, bare: BareUnit = 'refused'): number | undefined {
  const [, amount, unitText = bare] = /^(\d+(?:\.\d+)?)\s?([a-z]+)?$/i.exec(text.trim()) ?? [];
  // `M` may mean months.
  if (amount === undefined || unitText === 'M') return undefined;
  const unitMs = timeUnits.find(([, , spelling]) => spelling.test(unitText))?.[1];
  const ms = Math.round(Number(amount) * (unitMs ?? Number.NaN));
  return Number.isSafeInteger(ms) ? ms : undefined;
}

/** Converts a string with a unit, or a `Temporal.Duration`, to milliseconds. Returns `undefined` for anything else. */
export function findGivenDurationMs(value: unknown): number | undefined {
  if (typeof value !== 'string') return isTemporalDuration(value) ? findFixedLengthMs(value) : undefined;
  const cached = parsedDurations.get(value);
  if (cached !== undefined) return cached;
  const ms = findDurationMs(value);
  if (ms === undefined || value.length > cachedLengthMax) return ms;
  if (parsedDurations.size >= parsedDurationsMax) parsedDurations.clear();
  parsedDurations.set(value, ms);
  return ms;
}

/** A program gives the same few strings to each call, and parsing one costs more than all other checks of the call. */
const parsedDurations = new Map<string, number>();
const parsedDurationsMax = 256;
const cachedLengthMax = 12;

/** True for a `Temporal.Duration` with months or years. */
export function hasCalendarUnits(value: unknown): boolean {
  return isTemporalDuration(value) && (value.years !== 0 || value.months !== 0);
}

function findFixedLengthMs(duration: TemporalDuration): number | undefined {
  if (hasCalendarUnits(duration) || duration.sign < 0) return undefined;
  const hours = (duration.weeks * 7 + duration.days) * 24 + duration.hours;
  const seconds = (hours * 60 + duration.minutes) * 60 + duration.seconds;
  return seconds * 1000 + duration.milliseconds + duration.microseconds / 1e3 + duration.nanoseconds / 1e6;
}

/**
 * Converts a {@link Time} to whole milliseconds since 1970. A number is rounded up, so that nothing is due early.
 * Returns `undefined` for anything else.
 */
export function findTimeMs(value: unknown): number | undefined {
  if (typeof value === 'number') return Math.abs(value) <= timeMaxMs ? Math.ceil(value) : undefined;
  if (typeof value === 'string') return findIsoTimeMs(value);
  if (isExactTime(value)) return value.epochMilliseconds;
  return typeof value === 'object' && value !== null && isDate(value) ? findTimeMs(value.valueOf()) : undefined;
}

/** The latest time that a `Date` can hold. */
const timeMaxMs = 8.64e15;

function findIsoTimeMs(text: string): number | undefined {
  try {
    return Temporal.Instant.from(text).epochMilliseconds;
  } catch {
    // The caller's error names the option and the accepted forms.
    return undefined;
  }
}

/** Like the next function, it compares the tag, to accept the values of another realm such as that of Jest. */
function isTemporalDuration(value: unknown): value is TemporalDuration {
  return tagOf(value) === 'Temporal.Duration';
}

function isExactTime(value: unknown): value is TemporalTime {
  const tag = tagOf(value);
  return tag === 'Temporal.Instant' || tag === 'Temporal.ZonedDateTime';
}

function tagOf(value: unknown): unknown {
  return typeof value === 'object' && value !== null ? Reflect.get(value, Symbol.toStringTag) : undefined;
}

/** Parses a size such as `64KiB`, `1.5 GB` or `4096` into bytes. Returns `undefined` if it is invalid. */
export function findSizeBytes(text: string): number | undefined {
  const [, amount, unit = ' '] = /^(\d+(?:\.\d+)?)\s?(?:([kmgt])i?)?b?$/.exec(text.trim().toLowerCase()) ?? [];
  // `1.024` may be a thousand and twenty-four, as many countries write it.
  if (amount === undefined || (unit === ' ' && amount.includes('.'))) return undefined;
  // The position in `' kmgt'` is the power of 1024. A space stands for plain bytes.
  const bytes = Math.round(Number(amount) * 1024 ** ' kmgt'.indexOf(unit));
  return Number.isSafeInteger(bytes) ? bytes : undefined;
}

/** Writes a time with the largest unit that needs no fraction. */
export function durationToText(ms: number): string {
  const [unit, unitMs] = timeUnits.find(([, length]) => ms >= length && ms % length === 0) ?? ['ms', 1];
  return `${ms / unitMs}${unit}`;
}

/** Writes a size with the largest unit that needs no fraction. */
export function sizeToText(bytes: number): string {
  const power = [4, 3, 2, 1].find((exponent) => bytes > 0 && bytes % 1024 ** exponent === 0);
  return power === undefined ? String(bytes) : `${bytes / 1024 ** power}${' KMGT'.charAt(power)}iB`;
}

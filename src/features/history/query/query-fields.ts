/**
 * Declares and parses the fields of history queries, which come from programs, command-line flags and URL parameters.
 */
import type { Resolved } from '../../../config/field.ts';
import { count, fields, list } from '../../../config/kinds.ts';
import { findDurationMs } from '../../../config/units.ts';
import { optionError } from '../../../base/option-checks.ts';
import { readingLimits } from '../intake/reading-limits.ts';
import { toTimeInZone } from '../../../base/time/zone-offsets.ts';
import { entriesOptions, nameField, pointsOptions, queryOptions, rangeFields, readOptions } from '../method-options.ts';
import { findDateMs, findWrittenTime, openZone } from './time-text.ts';

/**
 * The fields that restrict a query to the permissions of a user: the device selectors that the user's role permits
 * (`scope`), and the tenant. The operation that handles the user's request adds them.
 */
export const callerShape = { scope: list(nameField), tenant: nameField };

/** The fields that select readings. */
export const selectionShape = { ...callerShape, ...readOptions.shape };

/** The fields of each kind of query. The node that runs a query validates them. */
export const queryFields = {
  range: fields({ ...callerShape, ...rangeFields.shape }),
  read: fields(selectionShape),
  points: fields({ ...callerShape, ...pointsOptions.shape }),
  entries: fields({ ...callerShape, ...entriesOptions.shape }),
  query: fields({ ...callerShape, ...queryOptions.shape, valuesMax: count() }),
};

/** The validated fields that select devices and times. */
export type RangeRequest = Resolved<typeof queryFields.range>;

/** A time range. `toMs` is exclusive. */
export interface TimeRange {
  readonly fromMs: number;
  readonly toMs: number;
}

/** Resolves `from` and `to`. `to` defaults to now, and `from` to one hour before `to`. Throws `invalid-options`. */
export function readRange(
  { from, to, zone }: { readonly from?: unknown; readonly to?: unknown; readonly zone: string },
  nowMs: number,
): TimeRange {
  // `to` is exclusive, so one millisecond is added to include the present.
  const toMs = to === undefined ? nowMs + 1 : readTime('to', to, zone, nowMs);
  const fromMs = from === undefined ? Math.max(0, toMs - 3_600_000) : readTime('from', from, zone, nowMs);
  if (fromMs > toMs) throw optionError('from', 'give a time before the option to', from);
  return { fromMs, toMs };
}

/** Parses `every` into a period length in milliseconds, or a calendar unit. Throws `invalid-options`. */
export function readEvery(value: unknown, zone: string): number | 'day' | 'week' | 'month' | undefined {
  if (value === undefined || value === 'day' || value === 'week' || value === 'month') return value;
  // With a time zone, `1d` is meant as a local calendar day.
  if (value === '1d' && zone !== 'UTC') return 'day';
  const everyMs = typeof value === 'string' ? findDurationMs(value) : value;
  if (typeof everyMs === 'number' && Number.isSafeInteger(everyMs) && everyMs >= 1) return everyMs;
  throw optionError('every', 'give a duration such as 5m, or day, week or month', value);
}

/**
 * Converts `state` to a string, because command-line flags and URL parameters have no other type. Throws
 * `invalid-options`.
 */
export function readState(value: unknown): string | undefined {
  if (value === undefined) return undefined;
  if (typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean') return String(value);
  throw optionError('state', 'give a string, a number or a boolean', value);
}

/** Parses an absolute or relative time, and clamps it to the times that can be stored. Throws `invalid-options`. */
export function readTime(option: string, value: unknown, zone: string, nowMs: number): number {
  const timeMs = typeof value === 'string' ? parseTimeMs(value, zone, nowMs) : (findDateMs(value) ?? value);
  if (typeof timeMs === 'number' && Number.isFinite(timeMs)) {
    return Math.min(Math.max(0, Math.ceil(timeMs)), readingLimits.timeMsMax);
  }
  throw optionError(option, 'give a time such as 2026-01-31T08:00Z, or a duration before now such as 2h', value);
}

function parseTimeMs(timeText: string, zone: string, nowMs: number): number | undefined {
  if (timeText === 'now') return nowMs + 1;
  // Only long numbers are timestamps. A short one is probably a year, or a duration without its unit.
  if (/^(?:0|\d{11,})$/.test(timeText)) return Number(timeText);
  const dateTime = findWrittenTime(timeText);
  // Anything that is not a date is a duration before now. `NaN` makes the caller reject it.
  if (dateTime === undefined) return nowMs - (findDurationMs(timeText.replace(/^-/, '')) ?? Number.NaN);
  // `clockMs` is the written date and time, read as if it were UTC. Without a written offset, it is a local time in
  // `zone`.
  const { clockMs, offsetMs } = dateTime;
  return offsetMs === undefined ? toTimeInZone(clockMs, openZone(zone)) : clockMs - offsetMs;
}

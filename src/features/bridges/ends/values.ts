/** Converts results of expressions for systems that have types. */
import { isDate, isMap, isPlainObject } from '../../../core/data.js';
import { ClusterError } from '../../../core/errors.js';
import { isLongInteger } from '../../../core/parse-json.js';
import { toJson } from '../../../core/plain-json.js';
import { findEpochMs, findIsoTimeMs } from '../../../core/time/epoch.js';

/** The fields of an object or map. Throws for other values. */
export function fieldsOf(value: unknown, what: string): [string, unknown][] {
  if (typeof value === 'object' && value !== null) {
    if (isMap(value)) return [...value].map(([name, field]) => [String(name), field]);
    if (isPlainObject(value)) return Object.entries(value);
  }
  throw new ClusterError('invalid-value', `${what} must be an object with fields`);
}

/** Reads a date, a time by ISO 8601, or seconds to nanoseconds since 1970. A time without a zone is UTC. Throws `invalid-value`. */
export function toTimeMs(value: unknown): number {
  const timeMs = findTimeMs(value);
  if (timeMs !== undefined && Math.abs(timeMs) <= 8.64e15) return Math.floor(timeMs);
  throw new ClusterError(
    'invalid-value',
    `${toJson(value).slice(0, 60)} is no time: give milliseconds since 1970, or ISO 8601`,
  );
}

function findTimeMs(value: unknown): number | undefined {
  if (typeof value === 'string') return isLongInteger(value) ? findEpochMs(Number(value)) : findIsoTimeMs(value);
  if (!isTimeValue(value)) return undefined;
  const count = Number(value);
  // Milliseconds before 1970 and from 1973 on can be a date of birth. Those between are seconds, or the count of a clock that was never set.
  const isEarly = count < 0 || (count >= 1e11 && count < 1e12);
  return typeof value === 'object' || isEarly ? count : findEpochMs(count);
}

function isTimeValue(value: unknown): boolean {
  return typeof value === 'object'
    ? value !== null && isDate(value)
    : typeof value === 'number' || typeof value === 'bigint';
}

/** A time by ISO 8601, in UTC. */
export function timeToText(timeMs: number): string {
  return new Date(timeMs).toISOString();
}

/** A text stays. Other values are written as in JSON, without quotes around them. */
export function valueToText(value: unknown): string {
  if (typeof value === 'string') return value;
  if (typeof value === 'number' || typeof value === 'bigint') return String(value);
  return isTimeValue(value) ? timeToText(Number(value)) : toJson(value);
}

/** Converts results of expressions for systems that have types. */
import { isDate, isMap, isPlainObject } from '../../../core/data.js';
import { ClusterError } from '../../../core/errors.js';
import { toJson } from '../../../core/plain-json.js';

/** The fields of an object or map. Throws for other values. */
export function fieldsOf(value: unknown, what: string): [string, unknown][] {
  if (typeof value === 'object' && value !== null) {
    if (isMap(value)) return [...value].map(([name, field]) => [String(name), field]);
    if (isPlainObject(value)) return Object.entries(value);
  }
  throw new ClusterError('invalid-value', `${what} must be an object with fields`);
}

const isoTime = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?) ?(Z|[+-]\d\d:?\d\d)?)?$/i;

/** Reads milliseconds since 1970, a date, or a time by ISO 8601. A time without a zone is UTC. */
export function toTimeMs(value: unknown): number {
  const timeMs = typeof value === 'string' ? parseTime(value) : isTimeValue(value) ? Number(value) : Number.NaN;
  if (Math.abs(timeMs) <= 8.64e15) return Math.floor(timeMs);
  throw new ClusterError(
    'invalid-value',
    `${toJson(value).slice(0, 60)} is no time: give milliseconds since 1970, or ISO 8601`,
  );
}

function isTimeValue(value: unknown): boolean {
  return typeof value === 'object'
    ? value !== null && isDate(value)
    : typeof value === 'number' || typeof value === 'bigint';
}

function parseTime(text: string): number {
  const [, day, time = '00:00', zone = 'Z'] = isoTime.exec(text) ?? [];
  // JavaScript reads the 30th of February as a day in March.
  if (day === undefined || new Date(day).getUTCDate() !== Number(day.slice(8))) return Number.NaN;
  return Date.parse(`${day}T${time}${zone}`);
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

import { ClusterError } from '../../../base/errors.ts';
import { findEpochMs, findIsoTimeMs, withoutZoneName } from '../../../base/time/epoch.ts';
import { toJson } from '../../../base/plain-json.ts';
import { stringLikeToString } from '../../../base/data.ts';
import { isTimeValue } from './values.ts';

/** A time with nanosecond precision. */
export interface ExactTime {
  /** Whole milliseconds since 1970. */
  readonly ms: number;
  /** The nanoseconds in that millisecond. */
  readonly ns: number;
  /** The UTC offset that the parsed string had. */
  readonly offsetMs?: number;
}

/** ISO 8601 with or without separators, and the form of PostgreSQL. */
const isoTimePattern =
  /^(\d{4})-?(\d\d)-?(\d\d)[T ](\d\d):?(\d\d)(?::?(\d\d)(?:[.,](\d+))?)? ?(?:Z|UTC|([+-])([01]\d|2[0-3])(?::?([0-5]\d))?)?$/i;
/**
 * Matches `yyyyMMddHHmmss`, optionally with milliseconds. As an epoch timestamp, such a number would be after the year
 * 2500.
 */
const compactDateTimePattern = /^((?:19|20|21)\d{6})(\d{6})(?:(\d{3})|\.(\d+))?$/;

/**
 * Reads a date, an ISO 8601 string, or an epoch timestamp in any unit from seconds to nanoseconds. A time without a
 * zone is UTC. Throws `invalid-value`.
 */
export function readTime(value: unknown): ExactTime {
  const time = findTime(stringLikeToString(value));
  // 8.64e15 milliseconds is the range of a `Date`.
  if (time !== undefined && Math.abs(time.ms) <= 8.64e15) return time;
  throw new ClusterError(
    'invalid-value',
    `${toJson(value).slice(0, 60)} is not a time: give milliseconds since 1970, or ISO 8601`,
  );
}

function findTime(value: unknown): ExactTime | undefined {
  if (typeof value === 'string') {
    return /^\d{1,20}(?:\.\d{1,20})?$/.test(value) ? parseDigits(value) : parseIsoTime(withoutZoneName(value));
  }
  if (!isTimeValue(value)) return undefined;
  const timestamp = Number(value);
  // The unit of a number is normally inferred from its size, which only works for recent times. An older time, such as
  // a date of birth, is read as milliseconds if it is before 1970 (negative) or between 1973 and 2001 (1e11 to 1e12).
  // The numbers from 0 to 1e11 are not, because they are either seconds or come from a clock that was never set.
  const isEarlyMs = timestamp < 0 || (timestamp >= 1e11 && timestamp < 1e12);
  if (typeof value === 'object' || isEarlyMs) return { ms: Math.floor(timestamp), ns: 0 };
  return typeof value === 'bigint' ? parseDigits(String(value)) : parseEpochNumber(timestamp);
}

function parseEpochNumber(timestamp: number): ExactTime | undefined {
  // Fast path: most times are recent whole milliseconds.
  if (Number.isInteger(timestamp) && timestamp >= 1e12 && timestamp < 1e13) return { ms: timestamp, ns: 0 };
  if (findEpochMs(timestamp) === undefined) return undefined;
  // This is nanoseconds. A double cannot hold all of their digits, and may be slightly too small, which would give the
  // previous microsecond. So round to the nearest microsecond.
  if (timestamp >= 1e18) return parseDigits(String(((BigInt(timestamp) + 500n) / 1000n) * 1000n));
  // Keep microseconds: six decimals for seconds (below 1e11), and three for milliseconds (below 1e14).
  return parseDigits(timestamp.toFixed(timestamp < 1e11 ? 6 : timestamp < 1e14 ? 3 : 0));
}

/** Parses a decimal number that is either a compact date and time, or an epoch timestamp in any unit. */
function parseDigits(text: string): ExactTime | undefined {
  const [, day, clock, ms, part = '0'] = compactDateTimePattern.exec(text) ?? [];
  if (day !== undefined) return parseIsoTime(`${day}T${clock}.${ms ?? part}`);
  if (findEpochMs(Number(text)) === undefined) return undefined;
  const [whole = '', fraction = ''] = text.split('.');
  // Convert to nanoseconds, which have up to 20 digits, by appending digits in groups of three. For example, 10 digits
  // are seconds and get 9 more, and 13 digits are milliseconds and get 6 more.
  const paddingDigits = 20 - whole.length - ((20 - whole.length) % 3);
  const digits = whole + fraction.padEnd(paddingDigits, '0').slice(0, paddingDigits);
  return { ms: Number(digits.slice(0, -6)), ns: Number(digits.slice(-6)) };
}

function parseIsoTime(text: string): ExactTime | undefined {
  const [, year, month, day, hour, minute, second = '00', fractionDigits = '', sign, hours = 0, minutes = 0] =
    isoTimePattern.exec(text) ?? [];
  const fraction = fractionDigits.padEnd(9, '0');
  const localMs = findIsoTimeMs(
    year === undefined ? text : `${year}-${month}-${day}T${hour}:${minute}:${second}.${fraction}`,
  );
  if (localMs === undefined) return undefined;
  const offsetMs = (sign === '-' ? -60_000 : 60_000) * (60 * Number(hours) + Number(minutes));
  return { ms: localMs - offsetMs, ns: Number(fraction.slice(3, 9)), offsetMs };
}

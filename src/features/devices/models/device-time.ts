/**
 * Reads the timestamp that a device puts into its own report, so that the report is stored with the time of measurement
 * instead of the time of arrival.
 */
import { findNumber } from '../../../config/read-leaf.ts';
import { isDate } from '../../../base/data.ts';
import { readField } from '../../../base/errors.ts';
import { findEpochMs, findIsoTimeMs } from '../../../base/time/epoch.ts';
import { type Offsets, toTimeInZone, zoneToOffsets } from '../../../base/time/zone-offsets.ts';
import type { Product, ProductPolicy } from '../api/product.ts';

/** Common names of the timestamp field in a report. */
const commonTimeFields = ['ts', 'time', 'timestamp', 'timeMs', 'datetime'];

/**
 * Creates `Product.findTime`, which reads the time from the product's `timeField`. Returns `undefined` if the product
 * has no such field. The created function returns `undefined` if a message has no time, and `NaN` if its time cannot be
 * parsed.
 */
export function createTimeFinder({ timeField, timeZone = 'UTC' }: ProductPolicy): Product['findTime'] {
  if (timeField === undefined) return undefined;
  const offsetAt = zoneToOffsets(timeZone);
  return (values, localToUtc) => {
    const value = readField(values, timeField) ?? undefined;
    return value === undefined ? undefined : (findTime(value, offsetAt, localToUtc) ?? Number.NaN);
  };
}

/** Returns the name of a field that appears to be the timestamp of the report. */
export function findTimeField(properties: Readonly<Record<string, unknown>>): string | undefined {
  return commonTimeFields.find((name) => findEpochMs(findTime(properties[name]) ?? 0) !== undefined);
}

/**
 * Parses a timestamp, and returns `undefined` if the value is none.
 * - A `Date` or an ISO 8601 string gives milliseconds since 1970. A string without an offset is a local time, which
 *   `localToUtc` converts to UTC. `offsetAt` returns the UTC offset of the local time zone at a given time.
 * - A number stays in its unit, which can be anything from seconds to nanoseconds since 1970. The gateway later infers
 *   the unit from the magnitude, and reports an implausible value.
 */
export function findTime(value: unknown, offsetAt: Offsets = () => 0, localToUtc = toTimeInZone): number | undefined {
  if (typeof value === 'object' && value !== null) return isDate(value) ? zeroIfClockUnset(value.getTime()) : undefined;
  const epoch = typeof value === 'bigint' ? Number(value) : findNumber(value);
  // A number below 1e12 is in seconds, so its fraction holds the milliseconds and must not be rounded away.
  if (epoch !== undefined) return epoch < 1e12 ? epoch : Math.round(epoch);
  const parsedMs = typeof value === 'string' ? findIsoTimeMs(value) : undefined;
  // If the string has `Z` or an offset after the time, the parser has already converted it to UTC.
  if (parsedMs === undefined || /:\d\d(?:\.\d+)? ?[Z+-]/i.test(String(value))) {
    return parsedMs && zeroIfClockUnset(parsedMs);
  }
  return zeroIfClockUnset(localToUtc(parsedMs, offsetAt));
}

/**
 * A device whose clock was never set sends dates near 1970. In milliseconds, such a date is below 1e12 (September
 * 2001), and the gateway would mistake it for a recent time in seconds. So it becomes 0, which is implausible in any
 * unit.
 */
function zeroIfClockUnset(timeMs: number): number {
  return timeMs < 1e12 ? 0 : timeMs;
}

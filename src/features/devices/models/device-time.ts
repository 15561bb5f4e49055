/**
 * Reads the timestamp that a device puts into its own report, so that the report is stored with the time of measurement
 * instead of the time of arrival.
 */
import { findNumber } from '../../../config/read-leaf.js';
import { isDate } from '../../../base/data.js';
import { readField } from '../../../base/errors.js';
import { findEpochMs, findIsoTimeMs } from '../../../base/time/epoch.js';
import { type Offsets, toTimeInZone, zoneToOffsets } from '../../../base/time/zone-offsets.js';
import type { Product, ProductPolicy } from '../api/product.js';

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
  return (values, fromLocal) => {
    const value = readField(values, timeField) ?? undefined;
    return value === undefined ? undefined : (findTime(value, offsetAt, fromLocal) ?? Number.NaN);
  };
}

/** Returns the name of a field that appears to be the timestamp of the report. */
export function findTimeField(properties: Readonly<Record<string, unknown>>): string | undefined {
  return commonTimeFields.find((name) => findEpochMs(findTime(properties[name]) ?? 0) !== undefined);
}

/**
 * Parses an epoch timestamp, or an ISO 8601 time. If the latter has no offset, `fromLocal` converts it to UTC from the
 * zone that `offsetAt` describes. An epoch timestamp stays in its unit: the gateway detects the unit, and reports an
 * implausible value.
 */
export function findTime(value: unknown, offsetAt: Offsets = () => 0, fromLocal = toTimeInZone): number | undefined {
  if (typeof value === 'object' && value !== null) return isDate(value) ? fromMs(value.getTime()) : undefined;
  const epoch = typeof value === 'bigint' ? Number(value) : findNumber(value);
  // Below 1e12 the unit is seconds, whose fraction must be preserved.
  if (epoch !== undefined) return epoch < 1e12 ? epoch : Math.round(epoch);
  const clockMs = typeof value === 'string' ? findIsoTimeMs(value) : undefined;
  // The pattern matches a time with `Z` or an offset, which is already UTC.
  if (clockMs === undefined || /:\d\d(?:\.\d+)? ?[Z+-]/i.test(String(value))) return clockMs && fromMs(clockMs);
  return fromMs(fromLocal(clockMs, offsetAt));
}

/** Returns 0 (an unset clock) for a time in milliseconds that is so early that it would be mistaken for seconds. */
function fromMs(timeMs: number): number {
  return timeMs < 1e12 ? 0 : timeMs;
}

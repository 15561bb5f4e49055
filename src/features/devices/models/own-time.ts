import { findNumber } from '../../../config/read-leaf.js';
import { isDate } from '../../../base/data.js';
import { readField } from '../../../base/errors.js';
import { findEpochMs, findIsoTimeMs } from '../../../base/time/epoch.js';
import { type Offsets, toTimeInZone, zoneToOffsets } from '../../../base/time/zone-offsets.js';
import type { Product, ProductPolicy } from '../api/product.js';

/** What devices usually call the field with their time. */
const usualFields = ['ts', 'time', 'timestamp', 'timeMs', 'datetime'];

/** See `Product.findTime`. */
export function createTimeFinder({ timeField, timeZone = 'UTC' }: ProductPolicy): Product['findTime'] {
  if (timeField === undefined) return undefined;
  const offsetAt = zoneToOffsets(timeZone);
  return (values, fromLocal) => {
    const value = readField(values, timeField) ?? undefined;
    return value === undefined ? undefined : (findTime(value, offsetAt, fromLocal) ?? Number.NaN);
  };
}

/** The name of a field that looks like the time of its report. */
export function findTimeField(properties: Readonly<Record<string, unknown>>): string | undefined {
  return usualFields.find((name) => findEpochMs(findTime(properties[name]) ?? 0) !== undefined);
}

/** A count since 1970, or ISO 8601 in the zone of `offsetAt`. The gateway finds the unit of a count, and reports one that is no time. */
export function findTime(value: unknown, offsetAt: Offsets = () => 0, fromLocal = toTimeInZone): number | undefined {
  if (typeof value === 'object' && value !== null) return isDate(value) ? fromMs(value.getTime()) : undefined;
  const count = typeof value === 'bigint' ? Number(value) : findNumber(value);
  if (count !== undefined) return count < 1e12 ? count : Math.round(count);
  const clockMs = typeof value === 'string' ? findIsoTimeMs(value) : undefined;
  if (clockMs === undefined || /:\d\d(?:\.\d+)? ?[Z+-]/i.test(String(value))) return clockMs && fromMs(clockMs);
  return fromMs(fromLocal(clockMs, offsetAt));
}

/** A day of 1970 must not pass for seconds. */
function fromMs(timeMs: number): number {
  return timeMs < 1e12 ? 0 : timeMs;
}

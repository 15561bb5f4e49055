/**
 * Turns the properties of a device report into readings, the scalar values that a history stores. Each reading is named
 * by its path: `{ motor: { rpm: 900 } }` gives the reading `motor.rpm`. Values beyond `readingLimits` are dropped and
 * counted.
 */
import { isDate, isStringLike } from '../../../base/data.ts';
import { isLongInteger } from '../../../base/parse-json.ts';
import { hasFields, keyToPath } from '../../../base/value-paths.ts';
import type { HistoryValue } from '../api.ts';
import { findStorable, findStorableJson, isLong, isStorablePath, readingLimits } from './reading-limits.ts';

type Fields = Readonly<Record<string, unknown>>;

/** The readings of a report, keyed by path. */
export interface Readings {
  readonly properties: Record<string, HistoryValue>;
  count: number;
  /** Number of values that cannot be stored. */
  dropped: number;
  /** Why the first of the dropped values cannot be stored. */
  dropReason: string | undefined;
}

/** Flattens a report. Nested objects become dotted paths, arrays become JSON strings, and `null` is omitted. */
export function flattenReadings(fields: Fields): Readings {
  const readings: Readings = { properties: {}, count: 0, dropped: 0, dropReason: undefined };
  addFields(readings, '', fields);
  return readings;
}

/**
 * Fast path: whether all fields are already valid readings, so that the report need not be copied. This is true of most
 * reports.
 */
export function isFlat(fields: Fields): fields is Readonly<Record<string, HistoryValue>> {
  let count = 0;
  for (const key in fields) {
    const value = fields[key];
    const isPlain =
      typeof value === 'number' ? Number.isFinite(value) && !Object.is(value, -0) : typeof value === 'boolean';
    if (!isPlain || !(plainKeys.has(key) || checkAndCacheKey(key))) return false;
    count += 1;
    if (count > readingLimits.readingsMax) return false;
  }
  return count > 0;
}

/** Cache of the keys that are valid paths without escaping. */
const plainKeys = new Set<string>();
const plainKeysMax = 10_000;

function checkAndCacheKey(key: string): boolean {
  if (key.includes('.') || key.includes('\\') || !isStorablePath(key)) return false;
  if (plainKeys.size >= plainKeysMax) plainKeys.clear();
  plainKeys.add(key);
  return true;
}

/** Like `flattenReadings`, for one value whose path is known to be storable. */
export function flattenPath(path: string, value: object | null): Readings {
  const readings: Readings = { properties: {}, count: 0, dropped: 0, dropReason: undefined };
  if (hasFields(value)) addFields(readings, `${path}.`, value);
  else if (value !== null) addValue(readings, path, value);
  return readings;
}

function addFields(readings: Readings, prefix: string, fields: Fields): void {
  for (const key in fields) {
    const value = fields[key];
    if (value === null || value === undefined) continue;
    if (readings.count >= readingLimits.readingsMax) {
      drop(readings, tooManyReason);
      continue;
    }
    const path = prefix + keyToPath(key);
    // The limit on path length also bounds the recursion.
    if (!isStorablePath(path)) drop(readings, badPathReason);
    else if (hasFields(value)) addFields(readings, `${path}.`, value);
    else addValue(readings, path, value);
  }
}

function addValue(readings: Readings, path: string, raw: unknown): void {
  const value = findStorable(toValue(raw));
  if (value === undefined) {
    drop(readings, `${JSON.stringify(path)} ${badValueReason}`);
    return;
  }
  readings.properties[path] = value;
  readings.count += 1;
}

/** Converts a value to the type of a reading. Returns NaN, which `findStorable` rejects, if that is impossible. */
function toValue(value: unknown): HistoryValue {
  if (typeof value === 'number' || typeof value === 'boolean' || typeof value === 'bigint') return value;
  // JSON readers turn a long integer into a string. Convert it back, so that it still counts as a meter reading.
  if (typeof value === 'string') {
    return value.length <= 20 && isLongInteger(value) && isLong(BigInt(value)) ? BigInt(value) : value;
  }
  if (typeof value !== 'object' || value === null) return Number.NaN;
  if (isStringLike(value)) return value.toJSON();
  if (!isDate(value)) return findStorableJson(value) ?? Number.NaN;
  return Number.isNaN(value.valueOf()) ? Number.NaN : value.toISOString();
}

function drop(readings: Readings, reason: string): void {
  readings.dropped += 1;
  readings.dropReason ??= reason;
}

const tooManyReason = `a report has more than ${readingLimits.readingsMax} readings`;
const badPathReason = `a path is empty, is not valid Unicode, or has more than ${readingLimits.pathLengthMax} characters`;
const badValueReason = `is not a finite number, a 64-bit integer, or a valid string of at most ${readingLimits.textBytesMax} bytes`;

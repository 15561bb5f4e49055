import { isDate } from '../../../base/data.js';
import { isLongInteger } from '../../../base/parse-json.js';
import { hasFields, keyToPath } from '../../../base/value-paths.js';
import type { HistoryValue } from '../api.js';
import { findStorable, findStorableJson, isLong, isStorablePath, readingLimits } from './reading-limits.js';

type Fields = Readonly<Record<string, unknown>>;

/** The readings of a report by their paths. */
export interface Readings {
  readonly properties: Record<string, HistoryValue>;
  count: number;
  /** Values that cannot be stored. */
  dropped: number;
  /** The reason for the first of them. */
  why: string | undefined;
}

/** Nested objects become paths with dots, and lists become JSON. `null` is no reading. */
export function flattenReadings(fields: Fields): Readings {
  const readings: Readings = { properties: {}, count: 0, dropped: 0, why: undefined };
  addFields(readings, '', fields);
  return readings;
}

/** Says whether all fields are readings as they are, so that the report needs no copy. That is so for most reports. */
export function isFlat(fields: Fields): fields is Readonly<Record<string, HistoryValue>> {
  let count = 0;
  for (const key in fields) {
    const value = fields[key];
    const isPlain =
      typeof value === 'number' ? Number.isFinite(value) && !Object.is(value, -0) : typeof value === 'boolean';
    if (!isPlain || !(plainKeys.has(key) || learnKey(key))) return false;
    count += 1;
    if (count > readingLimits.readingsMax) return false;
  }
  return count > 0;
}

/** Keys that are their own paths. */
const plainKeys = new Set<string>();
const plainKeysMax = 10_000;

function learnKey(key: string): boolean {
  if (key.includes('.') || key.includes('\\') || !isStorablePath(key)) return false;
  if (plainKeys.size >= plainKeysMax) plainKeys.clear();
  plainKeys.add(key);
  return true;
}

/** Like `flattenReadings`, for one value whose path is known and storable. */
export function flattenPath(path: string, value: object | null): Readings {
  const readings: Readings = { properties: {}, count: 0, dropped: 0, why: undefined };
  if (hasFields(value)) addFields(readings, `${path}.`, value);
  else if (value !== null) addValue(readings, path, value);
  return readings;
}

function addFields(readings: Readings, prefix: string, fields: Fields): void {
  for (const key in fields) {
    const value = fields[key];
    if (value === null || value === undefined) continue;
    if (readings.count >= readingLimits.readingsMax) {
      drop(readings, tooMany);
      continue;
    }
    const path = prefix + keyToPath(key);
    // The length of a path also limits the depth.
    if (!isStorablePath(path)) drop(readings, badPath);
    else if (hasFields(value)) addFields(readings, `${path}.`, value);
    else addValue(readings, path, value);
  }
}

function addValue(readings: Readings, path: string, given: unknown): void {
  const value = findStorable(toValue(given));
  if (value === undefined) return drop(readings, `${JSON.stringify(path)} ${badValue}`);
  readings.properties[path] = value;
  readings.count += 1;
}

function toValue(value: unknown): HistoryValue {
  if (typeof value === 'number' || typeof value === 'boolean' || typeof value === 'bigint') return value;
  // The readers of JSON make a text of a long integer. A meter must still count.
  if (typeof value === 'string') {
    return value.length <= 20 && isLongInteger(value) && isLong(BigInt(value)) ? BigInt(value) : value;
  }
  if (typeof value !== 'object' || value === null) return Number.NaN;
  if (!isDate(value)) return findStorableJson(value) ?? Number.NaN;
  return Number.isNaN(value.valueOf()) ? Number.NaN : value.toISOString();
}

function drop(readings: Readings, why: string): void {
  readings.dropped += 1;
  readings.why ??= why;
}

const tooMany = `a report has more than ${readingLimits.readingsMax} readings`;
const badPath = `a path is empty, is not valid Unicode, or has more than ${readingLimits.pathLengthMax} characters`;
const badValue = `is not a finite number, a 64-bit integer, or a valid string of at most ${readingLimits.textBytesMax} bytes`;

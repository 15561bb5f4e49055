/** Converts the results of expressions for external systems that have typed values. */
import { isDate, isMap, isPlainObject, isStringLike } from '../../../base/data.ts';
import { ClusterError } from '../../../base/errors.ts';
import { toJson } from '../../../base/plain-json.ts';

/** The fields of an object or map. Throws for other values. */
export function fieldsOf(value: unknown, what: string): [string, unknown][] {
  if (typeof value === 'object' && value !== null) {
    if (isMap(value)) return [...value].map(([name, field]) => [String(name), field]);
    if (isPlainObject(value)) return Object.entries(value);
  }
  throw new ClusterError('invalid-value', `${what} must be an object with fields`);
}

/** True for a number or a date. */
export function isTimeValue(value: unknown): boolean {
  if (typeof value !== 'object') return typeof value === 'number' || typeof value === 'bigint';
  // Rule out other objects first, because `isDate` is slow when the result is false.
  if (value === null || Array.isArray(value) || isPlainObject(value) || ArrayBuffer.isView(value)) return false;
  return !(value instanceof Map || value instanceof Set) && isDate(value);
}

/** Formats a time as ISO 8601, in UTC. */
export function timeToIsoString(timeMs: number): string {
  return new Date(timeMs).toISOString();
}

/**
 * Converts a value to a string. A string is unchanged, a date becomes ISO 8601, and other values are written as JSON.
 */
export function valueToString(value: unknown): string {
  if (typeof value === 'string') return value;
  if (typeof value === 'number' || typeof value === 'bigint') return String(value);
  if (isStringLike(value)) return value.toJSON();
  return isTimeValue(value) ? timeToIsoString(Number(value)) : toJson(value);
}

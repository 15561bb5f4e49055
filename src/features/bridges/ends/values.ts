/** Converts results of expressions for systems that have types. */
import { isDate, isMap, isPlainObject } from '../../../base/data.js';
import { ClusterError } from '../../../base/errors.js';
import { toJson } from '../../../base/plain-json.js';
import type { Sliced } from '../../../base/time/slices.js';
import { toJsonInSlices } from '../../../io/codec/json-writer.js';

/** The fields of an object or map. Throws for other values. */
export function fieldsOf(value: unknown, what: string): [string, unknown][] {
  if (typeof value === 'object' && value !== null) {
    if (isMap(value)) return [...value].map(([name, field]) => [String(name), field]);
    if (isPlainObject(value)) return Object.entries(value);
  }
  throw new ClusterError('invalid-value', `${what} must be an object with fields`);
}

/** True for a number and for a date. */
export function isTimeValue(value: unknown): boolean {
  if (typeof value !== 'object') return typeof value === 'number' || typeof value === 'bigint';
  // `isDate` is slow when it says no.
  if (value === null || Array.isArray(value) || isPlainObject(value) || ArrayBuffer.isView(value)) return false;
  return !(value instanceof Map || value instanceof Set) && isDate(value);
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

/** `valueToText` with pauses, for a long value. */
export function* longValueToText(value: unknown): Sliced<string> {
  return typeof value === 'string' ? value : yield* toJsonInSlices(value);
}

/** The characters that are converted between two pauses. */
export const charactersPerSlice = 131_072;

/** What each part of a value counts beside its characters. */
export const charactersPerPart = 32;

/** Escapes a long text in pieces. `escape` MUST look at single characters only. */
export function* escapeInSlices(text: string, escape: (piece: string) => string): Sliced<string> {
  let escaped = '';
  for (let from = 0; from < text.length; from += charactersPerSlice) {
    yield;
    escaped += escape(text.slice(from, from + charactersPerSlice));
  }
  return escaped;
}

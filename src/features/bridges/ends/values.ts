/** Converts results of expressions for systems that have types. */
import { isDate, isMap, isPlainObject } from '../../../core/data.js';
import { ClusterError } from '../../../core/errors.js';
import { isLongInteger } from '../../../core/parse-json.js';
import { toJson } from '../../../core/plain-json.js';
import { findEpochMs, findIsoTimeMs } from '../../../core/time/epoch.js';
import type { Sliced } from '../../../core/time/slices.js';
import { findShortJson, toJsonInSlices } from '../../../io/codec/json-writer.js';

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
    `${findShortJson(value)?.slice(0, 60) ?? 'a long value'} is no time: give milliseconds since 1970, or ISO 8601`,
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

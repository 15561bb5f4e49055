import { toLiveBytes } from '../../../base/heap-bytes.js';
import { isWellFormed, utf8Length } from '../../../base/text.js';
import { findShortJson } from '../../../io/codec/json-writer.js';
import type { HistoryValue } from '../api.js';

/** What every store can hold. */
export const readingLimits = {
  /** Readings in one report. */
  readingsMax: 2000,
  /** Characters of a path, and of the name of an entry. */
  pathLengthMax: 256,
  /** Bytes of a text, and of the value of an entry as JSON. */
  textBytesMax: 16_384,
  /** Memory of the properties of one report or point, which are read without a pause. */
  heapBytesMax: 4_194_304,
  /** The start of the year 2200. Databases that count nanoseconds end soon after it. */
  timeMsMax: 7_258_118_400_000,
} as const;

const longMin = -(2n ** 63n);
const longMax = 2n ** 64n - 1n;

/** Whether every store can hold this time. */
export function isStorableTime(timeMs: number): boolean {
  return Number.isInteger(timeMs) && timeMs >= 0 && timeMs < readingLimits.timeMsMax;
}

/** Whether every store can hold this path, or this name of an entry. */
export function isStorablePath(path: string): boolean {
  return path !== '' && path.length <= readingLimits.pathLengthMax && path !== '__proto__' && isWellFormed(path);
}

/** Whether an integer fits into 64 bits, with or without a sign. */
export function isLong(value: bigint): boolean {
  return value >= longMin && value <= longMax;
}

/** Whether it has the type of a reading. */
export function isValue(value: unknown): value is HistoryValue {
  return ['number', 'bigint', 'string', 'boolean'].includes(typeof value);
}

/** A value as stores get it, or `undefined` if they cannot hold it. Each number has one form: a `bigint` is above 2^53, and 0 has no sign. */
export function findStorable(value: HistoryValue): HistoryValue | undefined {
  if (typeof value === 'number') return Number.isFinite(value) ? value + 0 : undefined;
  if (typeof value === 'boolean') return value;
  if (typeof value === 'string') return isShortText(value) && isWellFormed(value) ? value : undefined;
  if (Number.isSafeInteger(Number(value))) return Number(value);
  return isLong(value) ? value : undefined;
}

/** Whether properties take more than `heapBytesMax`. It reads no more of them than that. */
export function isTooHeavy(properties: unknown): boolean {
  return toLiveBytes(properties, readingLimits.heapBytesMax, true) > readingLimits.heapBytesMax;
}

/** What a refusal says about such properties. */
export const tooHeavyText: string = `its properties take more than ${readingLimits.heapBytesMax} bytes of memory: send them in parts`;

/** Whether a text has at most `textBytesMax` bytes. */
export function isShortText(text: string): boolean {
  const { textBytesMax } = readingLimits;
  return text.length * 3 <= textBytesMax || (text.length <= textBytesMax && utf8Length(text) <= textBytesMax);
}

/** The JSON of a value, if it has at most `textBytesMax` bytes. A much longer one is not written. */
export function findStorableJson(value: unknown): string | undefined {
  // A byte of JSON takes less than two steps.
  const json = findShortJson(value, 2 * readingLimits.textBytesMax);
  return json !== undefined && isShortText(json) ? json : undefined;
}

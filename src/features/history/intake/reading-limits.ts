import { estimateMutableBytes } from '../../../base/heap-bytes.ts';
import { isWellFormed, utf8Length } from '../../../base/text.ts';
import { toJson } from '../../../base/plain-json.ts';
import { pathLengthMax } from '../api/history-data.ts';
import type { HistoryValue } from '../api.ts';

/**
 * Limits on the data of a history, chosen so that every kind of store can meet them. A reading is one value of a device
 * property, which is named by a dotted path. An entry is an item in a device's timeline, such as an event or a command.
 */
export const readingLimits = {
  /** Maximum number of readings in one report. */
  readingsMax: 2000,
  pathLengthMax,
  /** Maximum size of a string, and of an entry's value as JSON. */
  textBytesMax: 16_384,
  /** Maximum heap size of the properties of one report or point, which are processed without yielding. */
  heapBytesMax: 4_194_304,
  /** The start of the year 2200. Databases that count nanoseconds overflow soon after. */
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

/** Whether an integer fits into 64 bits, signed or unsigned. */
export function isLong(value: bigint): boolean {
  return value >= longMin && value <= longMax;
}

/** Whether a value has one of the types of a reading. */
export function isValue(value: unknown): value is HistoryValue {
  return ['number', 'bigint', 'string', 'boolean'].includes(typeof value);
}

/**
 * Normalizes a value for storage, or returns `undefined` if it cannot be stored. Each number has one canonical form: a
 * `bigint` is beyond 2^53, and zero has no sign.
 */
export function findStorable(value: HistoryValue): HistoryValue | undefined {
  // Adding zero turns -0 into 0.
  if (typeof value === 'number') return Number.isFinite(value) ? value + 0 : undefined;
  if (typeof value === 'boolean') return value;
  if (typeof value === 'string') return isShortText(value) && isWellFormed(value) ? value : undefined;
  if (Number.isSafeInteger(Number(value))) return Number(value);
  return isLong(value) ? value : undefined;
}

/** Whether properties take more than `heapBytesMax`. Stops measuring at that limit. */
export function isTooHeavy(properties: unknown): boolean {
  return estimateMutableBytes(properties, readingLimits.heapBytesMax, true) > readingLimits.heapBytesMax;
}

/** The error message for properties that fail `isTooHeavy`. */
export const tooHeavyMessage: string = `its properties take more than ${readingLimits.heapBytesMax} bytes of memory: send them in parts`;

/** Whether a string has at most `textBytesMax` bytes in UTF-8. */
export function isShortText(text: string): boolean {
  const { textBytesMax } = readingLimits;
  return text.length * 3 <= textBytesMax || (text.length <= textBytesMax && utf8Length(text) <= textBytesMax);
}

/** Returns the JSON of a value if it has at most `textBytesMax` bytes. A much larger value is not serialized at all. */
export function findStorableJson(value: unknown): string | undefined {
  // One byte of JSON stands for far fewer than 64 bytes of heap.
  const heapBytesMax = 64 * readingLimits.textBytesMax;
  if (estimateMutableBytes(value, heapBytesMax, true) > heapBytesMax) return undefined;
  const json = toJson(value);
  return isShortText(json) ? json : undefined;
}

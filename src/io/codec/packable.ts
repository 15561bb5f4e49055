/// <reference lib="es2024.string" />
/**
 * Says which values are *packable*: data that MessagePack carries exactly as it is. Nearly all values are, so the check
 * is on the hot path. `toPackable` converts the others.
 */
import { dataDepthMax, isDataBigint } from '../../base/data.ts';

/** msgpackr writes -0 as the integer 0, so a converted value has `negativeZero` in its place. */
export class NegativeZero {
  readonly value = -0;
}

export const negativeZero: NegativeZero = new NegativeZero();

/**
 * Lets a codec enforce its limits on the length of field names and on the number of fields in an object. It throws if
 * the codec cannot encode the field. `count` is the number of fields so far, including this one. To keep the common
 * case fast, it is called only if `count` or the length of `name` exceeds `fieldCheckThreshold`.
 */
export type CheckFieldLimits = (name: string, count: number) => void;

const fieldCheckThreshold = 1024;

/** msgpackr identifies a typed array by the name of its class, so an instance of a subclass is not packable. */
const bytesPrototypes: ReadonlySet<unknown> = new Set(
  [
    ArrayBuffer,
    DataView,
    Int8Array,
    Uint8Array,
    Uint8ClampedArray,
    Int16Array,
    Uint16Array,
    Int32Array,
    Uint32Array,
    Float32Array,
    Float64Array,
    BigInt64Array,
    BigUint64Array,
    // In a Jest test, `Buffer` belongs to another realm.
    ...(Buffer.prototype instanceof Uint8Array ? [Buffer] : []),
  ].map((type): unknown => type.prototype),
);

let checkedMapCount = 0;
let conversionCount = 0;

/**
 * The number of times that `isPackable` has met a `Map`. If it is unchanged by the check of a value, the value has no
 * `Map`, and the codec can skip the second traversal by `hasMap`.
 */
export function countCheckedMaps(): number {
  return checkedMapCount;
}

/**
 * Increases whenever an encoded value may come back in another form, as an instance of a class does. If it is unchanged
 * by encoding a value, the decoded value is equal to it.
 */
export function countConversions(): number {
  return conversionCount;
}

export function noteConversion(): void {
  conversionCount += 1;
}

/** `depth` is the number of objects around the value. It builds no paths and allocates nothing. */
export function isPackable(value: unknown, depth: number, check?: CheckFieldLimits): boolean {
  if (typeof value === 'number') return value !== 0 || 1 / value > 0;
  // UTF-8 has no lone surrogates. For a Latin-1 string, this check does not read the characters.
  if (typeof value === 'string') return value.isWellFormed();
  if (typeof value === 'object') {
    return (
      value === null || (depth < dataDepthMax ? isPackableObject(value, depth + 1, check) : value === negativeZero)
    );
  }
  return typeof value === 'bigint' ? isDataBigint(value) : typeof value === 'boolean' || value === undefined;
}

function isPackableObject(value: object, depth: number, check: CheckFieldLimits | undefined): boolean {
  if (Array.isArray(value)) return hasPackableItems(value, depth, check);
  if (!isRecord(value)) return isPackableBuiltIn(value, depth, check);
  let count = 0;
  for (const key in value) {
    count += 1;
    if (count > fieldCheckThreshold || key.length > fieldCheckThreshold) check?.(key, count);
    if (key === '__proto__' || !key.isWellFormed() || !isPackable(value[key], depth, check)) return false;
  }
  return true;
}

function isRecord(value: object): value is Readonly<Record<string, unknown>> {
  const prototype: unknown = Object.getPrototypeOf(value);
  if (prototype === Object.prototype) return true;
  if (prototype === null) noteConversion();
  return prototype === null;
}

function hasPackableItems(items: readonly unknown[], depth: number, check: CheckFieldLimits | undefined): boolean {
  for (let index = 0; index < items.length; index += 1) {
    const item = items[index];
    if (item === undefined ? !(index in items) : !isPackable(item, depth, check)) return false;
  }
  return true;
}

function isPackableBuiltIn(value: object, depth: number, check: CheckFieldLimits | undefined): boolean {
  const prototype: unknown = Object.getPrototypeOf(value);
  if (value instanceof Map) {
    checkedMapCount += 1;
    // Iterating over the entries would allocate an array for each.
    return prototype === Map.prototype && areAll(value.keys(), depth, check) && areAll(value.values(), depth, check);
  }
  if (value instanceof Set) return prototype === Set.prototype && areAll(value, depth, check);
  // oxlint-disable-next-line no-restricted-globals -- it tests for the class, and reads no time
  return bytesPrototypes.has(prototype) || value instanceof Date || value === negativeZero;
}

function areAll(items: Iterable<unknown>, depth: number, check: CheckFieldLimits | undefined): boolean {
  for (const item of items) if (!isPackable(item, depth, check)) return false;
  return true;
}

/** Says whether there is a `Map` in a packable value. Plain MessagePack maps can carry all other values. */
export function hasMap(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false;
  if (value instanceof Map) return true;
  // Return early, because a loop over the keys of a typed array visits each byte, at 0.1 us each.
  if (ArrayBuffer.isView(value)) return false;
  if (Array.isArray(value) || value instanceof Set) {
    for (const item of value) if (hasMap(item)) return true;
    return false;
  }
  for (const key in value) if (hasMap(Reflect.get(value, key))) return true;
  return false;
}

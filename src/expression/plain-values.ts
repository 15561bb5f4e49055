/** Converts between the plain data of messages and the values of cel-js, the library that evaluates CEL expressions. */
import { Optional } from '@marcbachmann/cel-js';
import { isDate, isMap, isPlainObject, isSet, isStringLike } from '../base/data.ts';
import { ClusterError } from '../base/errors.ts';

/** A plain object. */
export type Fields = Readonly<Record<string, unknown>>;

/** `isPlainObject` as a type guard. */
export function isFields(value: object): value is Fields {
  return isPlainObject(value);
}

/**
 * Converts a CEL result to plain data. cel-js has its own representations of integers, unsigned integers, maps and
 * durations. Returns the same value, without copying, if there is nothing to convert.
 */
export function toData(value: unknown, depth = 0): unknown {
  if (typeof value === 'bigint') return Number.isSafeInteger(Number(value)) ? Number(value) : value;
  if (typeof value !== 'object' || value === null) return value;
  if (depth > depthMax) throw new ClusterError('too-large', `a value nested deeper than ${depthMax}`);
  if (Array.isArray(value)) return mapItems(value, toData, depth + 1);
  return isFields(value) ? mapFields(value, toData, depth + 1) : instanceToData(value, depth);
}

/**
 * Converts a class instance. Dates and bytes are returned unchanged, a duration becomes milliseconds, and an empty
 * optional becomes `null`.
 */
function instanceToData(value: object, depth: number): unknown {
  if (isOpaque(value)) return value;
  if (isStringLike(value)) return value.toJSON();
  if (value instanceof Optional) return value.hasValue() ? toData(value.value(), depth + 1) : null;
  if (isMap(value)) {
    return Object.fromEntries([...value].map(([name, field]) => [String(name), toData(field, depth + 1)]));
  }
  if (isDate(value)) return value;
  const plain: unknown = value.valueOf();
  return typeof plain === 'bigint' || typeof plain === 'number' ? toData(plain, depth) : value;
}

/**
 * Copies the parts of a value that cel-js cannot read because it recognises types by their `constructor`. These are
 * values from another realm, such as `node:vm` or Jest, and objects with a property named `constructor`. URLs and
 * the values of Temporal become strings. Returns the same value if all of it is readable.
 */
export function toReadable(value: unknown, depth = 0): unknown {
  if (typeof value !== 'object' || value === null || depth > depthMax) return value;
  if (Array.isArray(value)) {
    const items = mapItems(value, toReadable, depth + 1);
    return Object.getPrototypeOf(items) === Array.prototype ? items : [...items];
  }
  if (isFields(value)) return toReadableObject(value, depth);
  const prototype: unknown = Object.getPrototypeOf(value);
  if (prototype === Map.prototype || isOpaque(value)) return value;
  if (isStringLike(value)) return value.toJSON();
  if (isMap(value)) return new Map(value);
  return isSet(value) ? new Set(value) : value;
}

function toReadableObject(value: Fields, depth: number): unknown {
  const fields = mapFields(value, toReadable, depth + 1);
  // cel-js reads a Map like an object, and the keys of a Map cannot shadow its constructor.
  if (Object.hasOwn(value, 'constructor')) return new Map(Object.entries(fields));
  const prototype: unknown = Object.getPrototypeOf(fields);
  return prototype === null || prototype === Object.prototype ? fields : { ...fields };
}

/**
 * True for values whose contents are never converted. This is checked first, because `isMap` and `isDate` are slow when
 * the result is false.
 */
function isOpaque(value: object): boolean {
  return ArrayBuffer.isView(value) || value instanceof ArrayBuffer || Object.getPrototypeOf(value) === Set.prototype;
}

type Convert = (value: unknown, depth: number) => unknown;

/**
 * Maps an array, and copies it only if an item changes. An account can send a million items, and most values have
 * nothing to convert.
 */
function mapItems(items: readonly unknown[], convert: Convert, depth: number): readonly unknown[] {
  let copy: unknown[] | undefined;
  for (let at = 0; at < items.length; at += 1) {
    const item = items[at];
    if (typeof item === 'number') continue;
    const converted = convert(item, depth);
    if (converted !== item) (copy ??= [...items])[at] = converted;
  }
  return copy ?? items;
}

/** Maps the fields of an object, and copies it only if a field changes. */
function mapFields(object: Fields, convert: Convert, depth: number): object {
  let copy: Map<string, unknown> | undefined;
  for (const name in object) {
    if (typeof object[name] === 'number') continue;
    const field = object[name];
    const converted = convert(field, depth);
    if (!Object.is(converted, field)) (copy ??= new Map(Object.entries(object))).set(name, converted);
  }
  return copy === undefined ? object : Object.fromEntries(copy);
}

const depthMax = 64;

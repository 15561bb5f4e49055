import { Optional } from '@marcbachmann/cel-js';
import { isDate, isMap, isPlainObject, isSet } from '../base/data.js';
import { ClusterError } from '../base/errors.js';

/** A plain object. */
export type Fields = Readonly<Record<string, unknown>>;

/** `isPlainObject` that tells the compiler. */
export function isFields(value: object): value is Fields {
  return isPlainObject(value);
}

/**
 * Converts a result of the expression language to plain data: integers, unsigned integers, maps and durations of the language are objects of
 * its own. Returns the same value, without a copy, if there is nothing to convert.
 */
export function toData(value: unknown, depth = 0): unknown {
  if (typeof value === 'bigint') return Number.isSafeInteger(Number(value)) ? Number(value) : value;
  if (typeof value !== 'object' || value === null) return value;
  if (depth > depthMax) throw new ClusterError('too-large', `a value nested deeper than ${depthMax}`);
  if (Array.isArray(value)) return mapItems(value, toData, depth + 1);
  return isFields(value) ? mapFields(value, toData, depth + 1) : instanceToData(value, depth);
}

/** Dates and bytes are data already. A duration becomes milliseconds, and a missing optional value `null`. */
function instanceToData(value: object, depth: number): unknown {
  if (isOpaque(value)) return value;
  if (value instanceof Optional) return value.hasValue() ? toData(value.value(), depth + 1) : null;
  if (isMap(value)) {
    return Object.fromEntries([...value].map(([name, field]) => [String(name), toData(field, depth + 1)]));
  }
  if (isDate(value)) return value;
  const plain: unknown = value.valueOf();
  return typeof plain === 'bigint' || typeof plain === 'number' ? toData(plain, depth) : value;
}

/**
 * Copies what the expression language cannot read, because it recognises values by their `constructor`: values of another realm, such as those
 * of `node:vm` and Jest, and objects with a property of that name. Returns the same value if it can read all of it.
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
  if (isMap(value)) return new Map(value);
  return isSet(value) ? new Set(value) : value;
}

function toReadableObject(value: Fields, depth: number): unknown {
  const fields = mapFields(value, toReadable, depth + 1);
  // The language reads a Map like an object, and the keys of a Map cannot hide its constructor.
  if (Object.hasOwn(value, 'constructor')) return new Map(Object.entries(fields));
  const prototype: unknown = Object.getPrototypeOf(fields);
  return prototype === null || prototype === Object.prototype ? fields : { ...fields };
}

/** No conversion looks into these. They are found first, because `isMap` and `isDate` are slow when they say no. */
function isOpaque(value: object): boolean {
  return ArrayBuffer.isView(value) || value instanceof ArrayBuffer || Object.getPrototypeOf(value) === Set.prototype;
}

type Convert = (value: unknown, depth: number) => unknown;

/** Copies only from the first change on. An account can send a million parts, and most values have nothing to convert. */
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

/** The same for an object. */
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

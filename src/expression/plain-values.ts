import { Optional } from '@marcbachmann/cel-js';
import { isBytes, isDate, isMap, isPlainObject, isSet } from '../core/data.js';
import { ClusterError } from '../core/errors.js';

/**
 * Converts a result of the expression language to plain data: integers, unsigned integers, maps and durations of the language are objects of
 * its own. Returns the same value, without a copy, if there is nothing to convert.
 */
export function toData(value: unknown, depth = 0): unknown {
  if (typeof value === 'bigint') return Number.isSafeInteger(Number(value)) ? Number(value) : value;
  if (typeof value !== 'object' || value === null) return value;
  if (depth > depthMax) throw new ClusterError('too-large', `a value nested deeper than ${depthMax}`);
  if (Array.isArray(value)) {
    const items = value.map((item) => toData(item, depth + 1));
    return items.some((item, index) => item !== value[index]) ? items : value;
  }
  if (!isPlainObject(value)) return instanceToData(value, depth);
  const entries = Object.entries(value);
  const converted = entries.map(([name, field]) => [name, toData(field, depth + 1)] as const);
  return converted.some(([, field], index) => field !== entries[index]?.[1]) ? Object.fromEntries(converted) : value;
}

/** Dates and bytes are data already. A duration becomes milliseconds, and a missing optional value `null`. */
function instanceToData(value: object, depth: number): unknown {
  if (isBytes(value)) return value;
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
  if (typeof value !== 'object' || value === null || depth > depthMax || isBytes(value)) return value;
  if (Array.isArray(value)) {
    // `map` of an array of another realm would make an array of that realm.
    const items = Array.from(value, (item) => toReadable(item, depth + 1));
    const isSame = Object.getPrototypeOf(value) === Array.prototype && items.every((item, at) => item === value[at]);
    return isSame ? value : items;
  }
  if (isPlainObject(value)) return toReadableObject(value, depth);
  if (isMap(value)) return new Map(value);
  return isSet(value) ? new Set(value) : value;
}

function toReadableObject(value: object, depth: number): unknown {
  const entries: [string, unknown][] = Object.entries(value);
  const fields = entries.map(([name, field]) => [name, toReadable(field, depth + 1)] as const);
  // The language reads a Map like an object, and the keys of a Map cannot hide its constructor.
  if (Object.hasOwn(value, 'constructor')) return new Map(fields);
  const prototype: unknown = Object.getPrototypeOf(value);
  const isOwn = prototype === null || prototype === Object.prototype;
  return isOwn && fields.every(([, field], at) => field === entries[at]?.[1]) ? value : Object.fromEntries(fields);
}

const depthMax = 64;

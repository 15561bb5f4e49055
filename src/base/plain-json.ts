/**
 * Writes a user's values as JSON. A program can register a class with an `encode` function that converts its instances
 * to data, and these functions apply it too, so that JSON does not reveal fields that it omits.
 */
import { bytesToBase64 } from './base64.ts';
import { dataDepthMax } from './data.ts';

type Encode = (instance: object) => unknown;

/** Encoders of the registered classes, by prototype. */
const encoders = new Map<unknown, Encode>();

/** Makes `toJson` and `stringify` use the `encode` of a registered class, which may omit secrets. */
export function setJsonEncoder(prototype: object, encode: Encode): void {
  encoders.set(prototype, encode);
}

/** `JSON.stringify` for a user's value. It applies the encoders of registered classes. */
export function stringify(value: unknown): string {
  if (encoders.size === 0) return JSON.stringify(value);
  return JSON.stringify(value, function replace(this: Readonly<Record<string, unknown>>, key, converted: unknown) {
    // `this[key]` is the value before its `toJSON` ran, and the argument is the value after. Either may have an
    // encoder.
    const encoded = findEncoded(this[key], stringify) ?? findEncoded(converted, stringify);
    return encoded === undefined ? converted : JSON.parse(encoded);
  });
}

/**
 * Returns the JSON of an instance whose class has an encoder. A replacer cannot return the encoder's result directly,
 * because the `toJSON` of that result would not be called.
 */
function findEncoded(value: unknown, write: (data: unknown) => string): string | undefined {
  if (typeof value !== 'object' || value === null) return undefined;
  const encode = encoders.get(Object.getPrototypeOf(value));
  return encode && write(encode(value) ?? null);
}

/** Returns the content of a value that `toJson` writes as base64. */
function findBytes(value: unknown): Uint8Array | undefined {
  if (value instanceof Uint8Array) return value;
  if (value instanceof ArrayBuffer) return new Uint8Array(value);
  return value instanceof DataView ? new Uint8Array(value.buffer, value.byteOffset, value.byteLength) : undefined;
}

/**
 * Formats a value as one line of JSON. Bytes become base64, maps and sets become arrays, and bigints become strings.
 */
export function toJson(value: unknown): string {
  // The result of a method that returns nothing.
  if (value === undefined) return 'null';
  if (!needsReplacer(value, 0)) return JSON.stringify(value);
  return JSON.stringify(value, function replace(this: Readonly<Record<string, unknown>>, key, converted: unknown) {
    const encoded =
      encoders.size === 0 ? undefined : (findEncoded(this[key], toJson) ?? findEncoded(converted, toJson));
    return encoded === undefined ? replaceBuiltIn(this, key, converted) : JSON.parse(encoded);
  });
}

/** False for plain objects and arrays of JSON's own types, which are written several times faster without a replacer. */
function needsReplacer(value: unknown, depth: number): boolean {
  if (typeof value !== 'object' || value === null) return typeof value === 'bigint' || typeof value === 'function';
  if (depth >= dataDepthMax || 'toJSON' in value) return true;
  if (Array.isArray(value)) return value.some((item) => needsReplacer(item, depth + 1));
  if (Object.getPrototypeOf(value) !== Object.prototype) return true;
  for (const name in value) if (needsReplacer(Reflect.get(value, name), depth + 1)) return true;
  return false;
}

/** `toJson` for an object, without registered classes. The browser client has none, and must stay small. */
export function plainObjectToJson(value: object): string {
  return JSON.stringify(value, function replace(this: Readonly<Record<string, unknown>>, key, converted: unknown) {
    return replaceBuiltIn(this, key, converted);
  });
}

function replaceBuiltIn(parent: Readonly<Record<string, unknown>>, key: string, converted: unknown): unknown {
  // Node's `Buffer` has a `toJSON`, which has already run, so take the original value from its parent.
  const bytes = typeof converted === 'object' ? findBytes(parent[key]) : undefined;
  if (bytes !== undefined) return { base64: bytesToBase64(bytes) };
  if (converted instanceof Map || converted instanceof Set) return [...converted];
  return typeof converted === 'bigint' ? converted.toString() : converted;
}

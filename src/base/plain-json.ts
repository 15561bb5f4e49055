import { bytesToBase64 } from './base64.js';

type Encode = (instance: object) => unknown;

/** By prototype. */
const encoders = new Map<unknown, Encode>();

/** Makes `toJson` and `stringify` use the `encode` of a registered class, which may leave out secrets. */
export function setJsonEncoder(prototype: object, encode: Encode): void {
  encoders.set(prototype, encode);
}

/** `JSON.stringify` for a value of a program. */
export function stringify(value: unknown): string {
  if (encoders.size === 0) return JSON.stringify(value);
  return JSON.stringify(value, function replace(this: Readonly<Record<string, unknown>>, key, one: unknown) {
    const encoded = findEncoded(this[key], stringify) ?? findEncoded(one, stringify);
    return encoded === undefined ? one : JSON.parse(encoded);
  });
}

/** The JSON of an instance with an encoder. A replacer could not return its data, because the `toJSON` of that would not run. */
function findEncoded(value: unknown, write: (data: unknown) => string): string | undefined {
  if (typeof value !== 'object' || value === null) return undefined;
  const encode = encoders.get(Object.getPrototypeOf(value));
  return encode && write(encode(value) ?? null);
}

/** A value as one line of JSON. Bytes become base64, maps and sets arrays, and big integers texts. */
export function toJson(value: unknown): string {
  // The result of a method that returns nothing.
  if (value === undefined) return 'null';
  return JSON.stringify(value, function replace(this: Readonly<Record<string, unknown>>, key, one: unknown) {
    const encoded = encoders.size === 0 ? undefined : (findEncoded(this[key], toJson) ?? findEncoded(one, toJson));
    if (encoded !== undefined) return JSON.parse(encoded);
    // Node's own class for bytes has `toJSON`, which has run by now.
    const given = typeof one === 'object' ? this[key] : one;
    if (given instanceof Uint8Array) return { base64: bytesToBase64(given) };
    if (one instanceof Map || one instanceof Set) return [...one];
    return typeof one === 'bigint' ? one.toString() : one;
  });
}

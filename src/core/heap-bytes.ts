import { isMap, isSet } from './data.js';

/** All rules of a tenant get the same value, and must not each walk it. */
const weighed = new WeakMap<object, number>();

/** A cycle, which only a program in this process can publish, ends here. */
const depthMax = 64;

/** At least the heap that a value takes. The value MUST NOT change later. */
export function toHeapBytes(value: unknown): number {
  if (typeof value !== 'object' || value === null) return walk(value, 0, true);
  const known = weighed.get(value);
  if (known !== undefined) return known;
  const bytes = walk(value, 0, true);
  if (bytes > 4096) weighed.set(value, bytes);
  return bytes;
}

/** The same without the contents of byte arrays, which lie outside of the heap. */
export function toObjectBytes(value: unknown): number {
  return walk(value, 0, false);
}

function walk(value: unknown, depth: number, countsBytes: boolean): number {
  if (typeof value === 'string') return 24 + 2 * value.length;
  if (typeof value !== 'object' || value === null || depth > depthMax) return 16;
  if (ArrayBuffer.isView(value)) return 200 + (countsBytes ? value.byteLength : 0);
  if (Array.isArray(value)) return 64 + walkItems(value, depth + 1, countsBytes);
  if (Symbol.iterator in value && (isMap(value) || isSet(value))) return 200 + walkItems(value, depth + 1, countsBytes);
  let bytes = 64;
  for (const name of Object.keys(value)) {
    bytes += 32 + 2 * name.length + walk(Reflect.get(value, name), depth + 1, countsBytes);
  }
  return bytes;
}

function walkItems(items: Iterable<unknown>, depth: number, countsBytes: boolean): number {
  let bytes = 0;
  for (const item of items) bytes += 8 + walk(item, depth, countsBytes);
  return bytes;
}

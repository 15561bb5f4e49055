import { isMap, isSet } from './data.js';

/** All rules of a tenant get the same value, and must not each walk it. */
const weighed = new WeakMap<object, number>();

/** A cycle, which only a program in this process can publish, ends here. */
const depthMax = 64;

/** At least the heap that a value takes. The value MUST NOT change later. */
export function toHeapBytes(value: unknown): number {
  if (typeof value !== 'object' || value === null) return walk(value, 0);
  const known = weighed.get(value);
  if (known !== undefined) return known;
  const bytes = walk(value, 0);
  if (bytes > 4096) weighed.set(value, bytes);
  return bytes;
}

function walk(value: unknown, depth: number): number {
  if (typeof value === 'string') return 24 + 2 * value.length;
  if (typeof value !== 'object' || value === null || depth > depthMax) return 16;
  if (ArrayBuffer.isView(value)) return 200 + value.byteLength;
  const isTable = !Array.isArray(value) && Symbol.iterator in value && (isMap(value) || isSet(value));
  let bytes = isTable ? 200 : 64;
  if (isTable || Array.isArray(value)) for (const item of value) bytes += 8 + walk(item, depth + 1);
  else for (const name of Object.keys(value)) bytes += 32 + 2 * name.length + walk(Reflect.get(value, name), depth + 1);
  return bytes;
}

import { isMap, isSet } from '../../../core/data.js';
import type { RuleMessage } from '../api.js';

/** All rules of a tenant get the same value, and must not each walk it. */
const weighed = new WeakMap<object, number>();

/** The message itself, its headers and captures, and the entries of the queues and promises that hold it. */
const messageBytes = 400;

/** A cycle, which only a program in this process can publish, ends here. */
const depthMax = 64;

/** At least the heap that a message takes while it waits. It counts objects, because `{}` is 2 bytes of JSON and 64 of the heap. */
export function messageToHeapBytes({ topic, value, headers, variables = {}, output }: RuleMessage): number {
  let bytes = messageBytes + 2 * topic.length + toHeapBytes(headers) + toHeapBytes(value);
  // Steps add variables, so the size of the whole map cannot be remembered.
  for (const one of Object.values(variables)) bytes += 16 + toHeapBytes(one);
  return output === value ? bytes : bytes + toHeapBytes(output);
}

/** The same for one value, which MUST NOT change later. */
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
  let bytes = 64;
  const isList = Array.isArray(value) || (Symbol.iterator in value && (isMap(value) || isSet(value)));
  if (isList) for (const item of value) bytes += 8 + walk(item, depth + 1);
  else for (const name of Object.keys(value)) bytes += 32 + 2 * name.length + walk(Reflect.get(value, name), depth + 1);
  return bytes;
}

/**
 * Estimates how much heap a value takes, so that queues and caches can be limited by memory and not only by their
 * number of items.
 *
 * There are two traversals: `estimateBytes` for immutable data, and `addValueBytes` for values that the user's program
 * owns, which may change, contain cycles or have getters. The literal numbers in both approximate V8's sizes in bytes:
 * an overhead per object, field or string, 8 per reference, and 2 per character.
 */
import { isMap, isPlainObject, isSet } from './data.ts';

/** Cache of the sizes of large values. One event is passed to many rules, which would otherwise each traverse it. */
const sizeCache = new WeakMap<object, number>();

/** Depth at which the traversal stops. */
const depthMax = 64;
/**
 * The objects that `estimateBytes` has visited since it reached `depthMax`. A program in this process can publish a
 * value with cycles, which would take exponential time otherwise. Other values do not pay for the set.
 */
let visited: Set<object> | undefined;
/** Heap bytes of an entry of a `Map`, which counts as an array of two. */
const entryBytes = 72;

/**
 * Estimates an upper bound of the heap that a value takes. The value MUST NOT change later, because the result may be
 * cached.
 */
export function toHeapBytes(value: unknown): number {
  if (typeof value !== 'object' || value === null) return estimateBytes(value, 0, true);
  const cachedBytes = sizeCache.get(value);
  if (cachedBytes !== undefined) return cachedBytes;
  const bytes = estimateRootBytes(value, true);
  if (bytes > 4096) sizeCache.set(value, bytes);
  return bytes;
}

/** Like `toHeapBytes`, but uncached and without the contents of byte arrays, which lie outside the heap. */
export function toObjectBytes(value: unknown): number {
  return estimateRootBytes(value, false);
}

/**
 * Like `toHeapBytes`, for a value that the user's program owns and may change, so the result is not cached. It stops
 * soon after `bytesMax` bytes, and follows neither cycles nor class instances. The contents of byte arrays lie outside
 * the heap, and are counted only with `includesByteArrays`.
 */
export function estimateMutableBytes(value: unknown, bytesMax: number, includesByteArrays: boolean): number {
  if (typeof value !== 'object' || value === null) return estimateBytes(value, 0, includesByteArrays);
  const sum: BoundedEstimate = { bytes: 0, bytesMax, includesByteArrays, ancestors: [] };
  try {
    addValueBytes(value, 0, sum);
  } catch {
    // A getter of the program has thrown. The code that reads the field later will get that error.
  }
  return sum.bytes;
}

/** Heap size above which a value is heavy. A smaller value is copied or encoded within a few milliseconds. */
const heavyBytes = 2_097_152;

/** Whether a traversal of the value would take long. This check itself stops at the threshold. */
export function isHeavy(value: unknown): boolean {
  return estimateMutableBytes(value, heavyBytes, false) > heavyBytes;
}

type Fields = Readonly<Record<string, unknown>>;

interface BoundedEstimate {
  bytes: number;
  /** The traversal stops once `bytes` exceeds this. */
  readonly bytesMax: number;
  /** Whether the contents of byte arrays are included. */
  readonly includesByteArrays: boolean;
  /** The ancestors of the current object, by depth. */
  readonly ancestors: object[];
}

function addValueBytes(value: unknown, depth: number, sum: BoundedEstimate): void {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) {
    sum.bytes += 8 + estimateBytes(value, 0, sum.includesByteArrays);
    return;
  }
  sum.bytes += 72;
  const { ancestors: path } = sum;
  // Stop at a cycle, where the object is its own ancestor.
  for (let at = 0; at < depth; at += 1) if (path[at] === value) return;
  if (depth > depthMax) return;
  path[depth] = value;
  addChildBytes(value, depth, sum);
}

function addChildBytes(value: object, depth: number, sum: BoundedEstimate): void {
  const { bytesMax: most } = sum;
  if (Array.isArray(value)) {
    for (let at = 0; at < value.length && sum.bytes <= most; at += 1) addValueBytes(value[at], depth + 1, sum);
  } else if (isPlainObject(value)) {
    addFieldBytes(value as Fields, depth + 1, sum);
  } else if (value instanceof Map) {
    sum.bytes += value.size * entryBytes;
    addItemBytes(value.keys(), depth + 1, sum);
    addItemBytes(value.values(), depth + 1, sum);
  } else if (value instanceof Set) addItemBytes(value, depth + 1, sum);
}

/** With a `for...in` loop, V8 allocates no array of names, and reads each field without a lookup. */
function addFieldBytes(fields: Fields, depth: number, sum: BoundedEstimate): void {
  for (const name in fields) {
    if (sum.bytes > sum.bytesMax) return;
    sum.bytes += 24 + 2 * name.length;
    addValueBytes(fields[name], depth, sum);
  }
}

function addItemBytes(items: Iterable<unknown>, depth: number, sum: BoundedEstimate): void {
  for (const item of items) {
    if (sum.bytes > sum.bytesMax) return;
    addValueBytes(item, depth, sum);
  }
}

function estimateRootBytes(value: unknown, includesByteArrays: boolean): number {
  try {
    return estimateBytes(value, 0, includesByteArrays);
  } finally {
    visited = undefined;
  }
}

function shouldSkip(value: object, depth: number): boolean {
  if (depth > depthMax) visited ??= new Set();
  if (visited === undefined) return false;
  if (depth > depthMax || visited.has(value)) return true;
  visited.add(value);
  return false;
}

function estimateBytes(value: unknown, depth: number, includesByteArrays: boolean): number {
  if (typeof value === 'string') return 24 + 2 * value.length;
  if (typeof value !== 'object' || value === null || shouldSkip(value, depth)) return 16;
  if (ArrayBuffer.isView(value)) return 200 + (includesByteArrays ? value.byteLength : 0);
  if (Array.isArray(value)) return 64 + walkItems(value, depth + 1, includesByteArrays);
  if (Symbol.iterator in value && isMap(value)) return 200 + walkEntries(value, depth + 1, includesByteArrays);
  if (Symbol.iterator in value && isSet(value)) return 200 + walkItems(value, depth + 1, includesByteArrays);
  return 64 + walkFields(value as Fields, depth + 1, includesByteArrays);
}

function walkFields(fields: Fields, depth: number, includesByteArrays: boolean): number {
  let bytes = 0;
  for (const name in fields) {
    // V8 optimizes this check away in a `for...in` loop, unlike `Object.hasOwn`.
    if (!Object.prototype.hasOwnProperty.call(fields, name)) continue;
    bytes += 32 + 2 * name.length + estimateBytes(fields[name], depth, includesByteArrays);
  }
  return bytes;
}

function walkEntries(map: ReadonlyMap<unknown, unknown>, depth: number, includesByteArrays: boolean): number {
  return (
    map.size * entryBytes +
    walkItems(map.keys(), depth, includesByteArrays) +
    walkItems(map.values(), depth, includesByteArrays)
  );
}

function walkItems(items: Iterable<unknown>, depth: number, includesByteArrays: boolean): number {
  let bytes = 0;
  for (const item of items) bytes += 8 + estimateBytes(item, depth, includesByteArrays);
  return bytes;
}

/**
 * Remembers which objects are *wide*, which means that they have thousands of fields. Merely listing their keys blocks
 * the event loop. The codec marks them when it reads or writes a long value, and its fast paths then skip them without
 * counting their keys again.
 */

/** Number of fields from which an object is *wide*. Listing fewer keys takes up to about a millisecond. */
const wideFields = 4096;

const marked = new WeakSet<object>();
/** Whether any value has been marked. Most nodes never see a wide object, and can skip the lookup. */
let hasMarked = false;

/**
 * Whether listing this many keys takes long. The engine sorts all keys before it returns the first, and cannot yield.
 */
export function isWideCount(count: number): boolean {
  return count >= wideFields;
}

/** Marks a wide object, or a value that contains one. */
export function markWide(value: unknown): void {
  if (typeof value !== 'object' || value === null) return;
  marked.add(value);
  hasMarked = true;
}

/**
 * Whether a value was marked by `markWide`. It may have changed since, so this MUST only choose between code paths with
 * the same result.
 */
export function wasWide(value: unknown): boolean {
  return hasMarked && typeof value === 'object' && value !== null && marked.has(value);
}

/** Number of fields from which an object is *wide*. Listing fewer keys takes up to about a millisecond. */
const wideFields = 4096;

const noted = new WeakSet<object>();
/** Whether any value has been marked. Most nodes never see a wide object, and can skip the lookup. */
let hasNotes = false;

/**
 * Whether listing this many keys takes long. The engine sorts all keys before it returns the first, and cannot yield.
 */
export function isWideCount(count: number): boolean {
  return count >= wideFields;
}

/** Marks a wide object, or a value that contains one. */
export function noteWide(value: unknown): void {
  if (typeof value !== 'object' || value === null) return;
  noted.add(value);
  hasNotes = true;
}

/**
 * Whether a value was marked by `noteWide`. It may have changed since, so this MUST only choose between code paths with
 * the same result.
 */
export function wasWide(value: unknown): boolean {
  return hasNotes && typeof value === 'object' && value !== null && noted.has(value);
}

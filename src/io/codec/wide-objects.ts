/** Listing fewer names takes about a millisecond. */
const wideFields = 4096;

const noted = new WeakSet<object>();
/** Most nodes never see a wide object, and then look for none. */
let hasNotes = false;

/** Says whether listing this many names takes long. The engine sorts all of them before it gives the first one, and cannot pause. */
export function isWideCount(count: number): boolean {
  return count >= wideFields;
}

/** Notes an object with that many fields, or a value that has one in it. */
export function noteWide(value: unknown): void {
  if (typeof value !== 'object' || value === null) return;
  noted.add(value);
  hasNotes = true;
}

/** A program may have changed the value since `noteWide`. So this MUST only choose between ways that have the same result. */
export function wasWide(value: unknown): boolean {
  return hasNotes && typeof value === 'object' && value !== null && noted.has(value);
}

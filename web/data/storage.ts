/**
 * Returns `localStorage`, or `undefined` if the browser blocks site data. Preferences then last only for this visit.
 */
export function findStorage(): Storage | undefined {
  try {
    return localStorage;
  } catch {
    return undefined;
  }
}

/** What the browser keeps between visits. `undefined` if it blocks the data of sites; a choice then lasts for this visit. */
export function findStorage(): Storage | undefined {
  try {
    return localStorage;
  } catch {
    return undefined;
  }
}

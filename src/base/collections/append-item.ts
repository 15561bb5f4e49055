/**
 * Appends an item to a list that usually gets only one, and returns the list to use from then on. A `push` onto an empty
 * array allocates room for seventeen items. An empty list is never changed, so all callers can begin with `noItems`.
 */
export function appendItem<T>(list: T[], item: T): T[] {
  if (list.length === 0) return [item];
  list.push(item);
  return list;
}

/** The shared empty list. Only `appendItem` may add to a variable that holds it. */
export const noItems: never[] = [];

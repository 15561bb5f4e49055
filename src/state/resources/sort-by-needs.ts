/**
 * Sorts topologically: each item comes after those that it needs, and otherwise the order is preserved. Unknown needs
 * are ignored. `onCycle` is called with the ids of each dependency cycle.
 */
export function sortByNeeds<Item extends { readonly needs: readonly string[] }>(
  items: ReadonlyMap<string, Item>,
  onCycle?: (ids: readonly string[]) => void,
): Map<string, Item> {
  const sorted = new Map<string, Item>();
  const seen = new Set<string>();
  // The stack of a depth-first search. `next` is the index of the item's next dependency to visit.
  const path: { readonly id: string; readonly item: Item; next: number }[] = [];
  const enter = (id: string): void => {
    const item = items.get(id);
    if (item === undefined || sorted.has(id)) return;
    if (seen.has(id)) onCycle?.(path.slice(path.findIndex((step) => step.id === id)).map((step) => step.id));
    else path.push({ id, item, next: 0 });
    seen.add(id);
  };
  for (const id of items.keys()) {
    enter(id);
    for (let step = path.at(-1); step !== undefined; step = path.at(-1)) {
      const need = step.item.needs[step.next];
      step.next += 1;
      if (need === undefined) {
        sorted.set(step.id, step.item);
        path.pop();
      } else enter(need);
    }
  }
  return sorted;
}

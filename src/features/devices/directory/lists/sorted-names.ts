import type { DirectoryRole } from '../directory-role.ts';

/**
 * Caches the sorted device names of each slot (group of device records) that this node owns, so that the cost of a page
 * of `devices.list` does not depend on the number of devices. A slot is sorted only when a list query needs it.
 */
export class SortedNames {
  readonly #role: DirectoryRole;
  readonly #bySlot = new Map<number, string[]>();

  constructor(role: DirectoryRole) {
    this.#role = role;
  }

  /** Returns the names of a slot, or `undefined` if it is not sorted. The array is live, and changes with the slot. */
  find(slot: number): readonly string[] | undefined {
    return this.#bySlot.get(slot);
  }

  /** Sorts a slot, and returns how many names it has. */
  prepare(slot: number): number {
    const names = Array.from(this.#role.records(slot), ([name]) => name).toSorted();
    this.#bySlot.set(slot, names);
    return names.length;
  }

  add(slot: number, name: string): void {
    const names = this.#bySlot.get(slot);
    if (names === undefined) return;
    const index = findIndexAfter(names, name);
    if (names[index - 1] !== name) names.splice(index, 0, name);
  }

  /** Invalidates a slot that was loaded or released, or has lost a record. */
  forget(slot: number): void {
    this.#bySlot.delete(slot);
  }
}

/** Binary search for the number of sorted names that are less than or equal to `name`. */
export function findIndexAfter(names: readonly string[], name: string): number {
  let low = 0;
  let high = names.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((names[middle] ?? '') <= name) low = middle + 1;
    else high = middle;
  }
  return low;
}

import type { PlacedRole } from '../../../../state/placement/api.js';

/** The names in owned slots, in order, so that a page costs the same however many devices there are. Only lists sort a slot. */
export class SortedNames {
  readonly #role: PlacedRole;
  readonly #bySlot = new Map<number, string[]>();

  constructor(role: PlacedRole) {
    this.#role = role;
  }

  /** `undefined` unless the slot is sorted. The result changes with the slot. */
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
    const place = findPlaceAfter(names, name);
    if (names[place - 1] !== name) names.splice(place, 0, name);
  }

  /** The slot has come, gone or lost a record. */
  forget(slot: number): void {
    this.#bySlot.delete(slot);
  }
}

/** How many of the sorted names are not after this one. */
export function findPlaceAfter(names: readonly string[], name: string): number {
  let low = 0;
  let high = names.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((names[middle] ?? '') <= name) low = middle + 1;
    else high = middle;
  }
  return low;
}

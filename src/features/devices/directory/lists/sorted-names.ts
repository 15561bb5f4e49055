import type { PlacedRole } from '../../../../state/placement/api.js';

/** The names in owned slots, in order, so that a page costs the same however many devices there are. A slot is sorted when a list first needs it. */
export class SortedNames {
  readonly #role: PlacedRole;
  readonly #bySlot = new Map<number, string[]>();

  constructor(role: PlacedRole) {
    this.#role = role;
  }

  /** Sorts a slot, unless it is sorted. Returns how many names that took. */
  prepare(slot: number): number {
    return this.#bySlot.has(slot) ? 0 : this.#namesOf(slot).length;
  }

  after(slot: number, after: string, count: number): readonly string[] {
    const names = this.#namesOf(slot);
    const start = findPlaceAfter(names, after);
    return names.slice(start, start + count);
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

  #namesOf(slot: number): readonly string[] {
    const names = this.#bySlot.get(slot) ?? Array.from(this.#role.records(slot), ([name]) => name).toSorted();
    this.#bySlot.set(slot, names);
    return names;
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

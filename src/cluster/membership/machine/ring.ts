import type { MemberTable } from './member-table.ts';

/**
 * A ring of all live members, ordered by the hash of their names. Each node probes its successor at fixed times, so
 * each member is probed regularly. With random targets alone, one member in a hundred stays unprobed for 4.6 periods.
 * The successor is looked up again only when the table has changed.
 */
export class Ring {
  readonly #table: MemberTable;
  #successor = -1;
  /** Hash of the member table when `#successor` was computed. */
  #hash = -1;

  constructor(table: MemberTable) {
    this.#table = table;
  }

  /**
   * The slot (index in the member table) of the successor of this node, whose slot is `ownSlot`. Returns -1 if there is
   * none.
   */
  successor(ownSlot: number): number {
    if (this.#table.hash === this.#hash && this.#successor >= 0 && this.#table.isLive(this.#successor)) {
      return this.#successor;
    }
    this.#hash = this.#table.hash;
    this.#successor = this.#find(ownSlot);
    return this.#successor;
  }

  #find(ownSlot: number): number {
    const ownHash = this.#table.nameHashOf(ownSlot);
    let found = -1;
    let distanceMin = Number.POSITIVE_INFINITY;
    for (let slot = 0; slot < this.#table.capacity; slot += 1) {
      if (slot === ownSlot || !this.#table.isLive(slot)) continue;
      // The unsigned difference wraps around, so it is the clockwise distance on the ring.
      const distance = (this.#table.nameHashOf(slot) - ownHash) >>> 0;
      if (distance >= distanceMin) continue;
      distanceMin = distance;
      found = slot;
    }
    return found;
  }
}

/** An owner of a slot, as its table says. */
export interface KnownOwner {
  readonly node: string;
  readonly counter: number;
}

/** Who owns which slots of a role, by the tables of the other nodes. */
export class OwnerDirectory {
  /** Grows with each change. */
  revision = 0;
  /** The owners of each slot; more than one only for a moment, or when two halves of a cluster have just met. */
  readonly #owners: (readonly KnownOwner[])[];
  /** The highest counter that was seen for each slot, also of nodes that are gone. */
  readonly #highest: Float64Array;

  constructor(slots: number) {
    this.#owners = Array.from({ length: slots }, () => noOwners);
    this.#highest = new Float64Array(slots);
  }

  /** A part of a node's table: the counters of its terms for the slots from `start` on; 0 for slots that it does not own. */
  set(node: string, start: number, counters: readonly number[]): void {
    this.revision += 1;
    for (let offset = 0; offset < counters.length; offset += 1) {
      const counter = counters[offset] ?? 0;
      const slot = start + offset;
      const known = this.#owners[slot];
      if (known === undefined) return;
      this.#highest[slot] = Math.max(this.#highest[slot] ?? 0, counter);
      if (counter === counterOf(known, node)) continue;
      const others = known.filter((one) => one.node !== node);
      this.#owners[slot] = counter === 0 ? others : [...others, { node, counter }];
    }
  }

  remove(node: string): void {
    this.revision += 1;
    for (const [slot, known] of this.#owners.entries()) {
      if (known.some((one) => one.node === node)) this.#owners[slot] = known.filter((one) => one.node !== node);
    }
  }

  /** The owner with the latest term among the other nodes. */
  ownerOf(slot: number): KnownOwner | undefined {
    let best: KnownOwner | undefined;
    for (const one of this.#owners[slot] ?? noOwners) {
      const isLater = best === undefined || one.counter > best.counter;
      if (isLater || (best !== undefined && one.counter === best.counter && one.node > best.node)) best = one;
    }
    return best;
  }

  highestOf(slot: number): number {
    return this.#highest[slot] ?? 0;
  }
}

function counterOf(owners: readonly KnownOwner[], node: string): number {
  for (const one of owners) if (one.node === node) return one.counter;
  return 0;
}

const noOwners: readonly KnownOwner[] = [];

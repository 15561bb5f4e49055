import { addHash, hashText } from '../../core/hash.js';

/** A node that can own slots of a role. */
export interface Candidate {
  readonly name: string;
  readonly host: string;
  /** False while it has just joined: then it keeps copies if nobody else can, and owns slots if no other node is settled. */
  readonly isSettled: boolean;
}

/**
 * The order in which nodes should own a slot, by rendezvous hashing (Thaler and Ravishankar, 1998): all nodes compute the same, and when one comes or
 * goes, only its own slots move.
 */
export class Ranking {
  readonly #candidates: readonly (Candidate & { readonly hash: number })[];
  readonly #orders = new Map<number, readonly Candidate[]>();

  constructor(candidates: readonly Candidate[]) {
    this.#candidates = candidates.map((one) => ({ ...one, hash: hashText(one.name) }));
  }

  get size(): number {
    return this.#candidates.length;
  }

  /** The node that should own a slot. */
  firstOf(slot: number): string | undefined {
    return this.orderOf(slot)[0]?.name;
  }

  has(node: string): boolean {
    return this.#candidates.some(({ name }) => name === node);
  }

  isNew(node: string): boolean {
    return this.#candidates.some(({ name, isSettled }) => name === node && !isSettled);
  }

  /** The nodes of a slot, the one that should own it first. */
  orderOf(slot: number): readonly Candidate[] {
    const known = this.#orders.get(slot);
    if (known !== undefined) return known;
    const slotHash = hashText(`slot ${slot}`);
    const scored = this.#candidates.map((one) => ({ one, score: addHash(slotHash, one.hash) }));
    scored.sort((left, right) => {
      const bySettled = Number(right.one.isSettled) - Number(left.one.isSettled);
      return bySettled || right.score - left.score || (left.one.name < right.one.name ? -1 : 1);
    });
    const order = scored.map(({ one }) => one);
    this.#orders.set(slot, order);
    return order;
  }

  hasOther(node: string): boolean {
    return this.#candidates.some(({ name }) => name !== node);
  }

  /** Nodes that can keep a copy beside `owner`, the best one first: those on other hosts come before those on the same one. */
  copiesOf(slot: number, owner: string): readonly Candidate[] {
    const order = this.orderOf(slot);
    const host = this.#candidates.find(({ name }) => name === owner)?.host;
    const others = order.filter(({ name }) => name !== owner);
    return [...others.filter((one) => one.host !== host), ...others.filter((one) => one.host === host)];
  }
}

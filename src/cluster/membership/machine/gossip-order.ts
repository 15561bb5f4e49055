import type { Random } from '../../../base/random.js';
import { permute } from './probe-order.js';

/**
 * Chooses the members that get updates next, in a fixed order of this node, so that no member is chosen twice before all
 * were chosen once. With independent random choices, four rounds of four members miss one of them in 19 of 100 cases,
 * and a small cluster has too few others to make up for it. In a large cluster this order spreads updates as fast as
 * independent choices (quasirandom rumour spreading, Doerr, Friedrich and Sauerwald, 2008).
 *
 * The order is a keyed permutation of the slots, so it needs no memory per member.
 */
export class GossipOrder {
  readonly #random: Random;
  #bits = 0;
  #key = 0;
  #at = 0;

  constructor(random: Random) {
    this.#random = random;
  }

  /**
   * Writes the next `count` slots below `capacity` that `isWanted` into `into`, each at most once. Returns their
   * number.
   */
  pick(
    { capacity, count }: { readonly capacity: number; readonly count: number },
    isWanted: (slot: number) => boolean,
    into: number[],
  ): number {
    into.length = 0;
    if (1 << this.#bits < capacity) this.#widen(capacity);
    const size = 1 << this.#bits;
    for (let step = 0; step < size && into.length < count; step += 1) {
      const slot = permute(this.#at, this.#bits, this.#key);
      this.#at = (this.#at + 1) % size;
      if (slot < capacity && isWanted(slot)) into.push(slot);
    }
    return into.length;
  }

  #widen(capacity: number): void {
    this.#bits = Math.max(2, this.#bits);
    while (1 << this.#bits < capacity) this.#bits += 2;
    this.#key = this.#random.below(0xffff_fffe) + 1;
    this.#at = this.#random.below(1 << this.#bits);
  }
}

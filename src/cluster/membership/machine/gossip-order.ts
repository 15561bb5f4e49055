import type { Random } from '../../../base/random.ts';
import { permute } from './probe-order.ts';

/**
 * Chooses the targets of the next gossip round. Each node walks the members in its own fixed order, so that no member
 * is chosen twice before all were chosen once. With independent random choices, four rounds of four targets miss a
 * member in 19 of 100 cases, and a small cluster has too few other senders to make up for it. In a large cluster this
 * order spreads updates as fast as independent choices (quasirandom rumour spreading, Doerr, Friedrich and Sauerwald,
 * 2008).
 *
 * The order is a keyed permutation of the slots of the member table, so it needs no memory per member.
 */
export class GossipOrder {
  readonly #random: Random;
  #bits = 0;
  #key = 0;
  #position = 0;

  constructor(random: Random) {
    this.#random = random;
  }

  /**
   * Fills `into` with the next `count` distinct slots (indexes into the member table) below `capacity` that pass
   * `isEligible`. Returns how many it found.
   */
  pick(
    { capacity, count }: { readonly capacity: number; readonly count: number },
    isEligible: (slot: number) => boolean,
    into: number[],
  ): number {
    into.length = 0;
    if (1 << this.#bits < capacity) this.#growPermutation(capacity);
    const size = 1 << this.#bits;
    for (let step = 0; step < size && into.length < count; step += 1) {
      const slot = permute(this.#position, this.#bits, this.#key);
      this.#position = (this.#position + 1) % size;
      if (slot < capacity && isEligible(slot)) into.push(slot);
    }
    return into.length;
  }

  /** Draws a new permutation that covers `capacity` slots. `permute` needs an even number of bits. */
  #growPermutation(capacity: number): void {
    this.#bits = Math.max(2, this.#bits);
    while (1 << this.#bits < capacity) this.#bits += 2;
    this.#key = this.#random.below(0xffff_fffe) + 1;
    this.#position = this.#random.below(1 << this.#bits);
  }
}

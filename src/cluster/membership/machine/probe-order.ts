import { mixHash } from '../../../base/hash.ts';
import type { Random } from '../../../base/random.ts';

/**
 * Chooses the member that the failure detector probes next. It visits every slot (index in the member table) once per
 * round, in an order that differs between nodes and rounds (SWIM, section 4.3). It uses a keyed permutation (a
 * four-round Feistel network over the next power of four) in place of a shuffled list. So a round needs no memory, and
 * a member that joins during a round gets a random place in it.
 */
export class ProbeOrder {
  readonly #random: Random;
  /** A round has 2^`#bits` positions. Always even, because the Feistel network splits a position into halves. */
  #bits = 2;
  /** Key of this round's permutation. 0 until the first round begins. */
  #key = 0;
  #position = 0;

  constructor(random: Random) {
    this.#random = random;
  }

  /** The next slot below `capacity` that passes `isEligible`, or -1 if there is none. */
  next(capacity: number, isEligible: (slot: number) => boolean): number {
    if (capacity === 0) return -1;
    if (1 << this.#bits < capacity || this.#key === 0) this.#beginRound(capacity);
    // The rest of this round and one full round contain every slot.
    for (let stepsLeft = 2 << this.#bits; stepsLeft > 0; stepsLeft -= 1) {
      if (this.#position >= 1 << this.#bits) this.#beginRound(capacity);
      const slot = permute(this.#position++, this.#bits, this.#key);
      if (slot < capacity && isEligible(slot)) return slot;
    }
    return -1;
  }

  #beginRound(capacity: number): void {
    while (1 << this.#bits < capacity) this.#bits += 2;
    this.#key = this.#random.below(0xffff_fffe) + 1;
    this.#position = 0;
  }
}

/** A bijection on [0, 2^bits). `bits` is even. */
export function permute(value: number, bits: number, key: number): number {
  const half = bits / 2;
  const mask = (1 << half) - 1;
  let left = value >>> half;
  let right = value & mask;
  for (let round = 0; round < 4; round += 1) {
    const next = left ^ (mixHash((key + Math.imul(round, 0x9e3779b9)) ^ right) & mask);
    left = right;
    right = next;
  }
  return (left << half) | right;
}

/**
 * Fills `into` with up to `count` distinct random slots that pass `isEligible`, and returns how many. It tries random
 * slots first, and scans from a random position if few slots qualify.
 */
export function pickSlots(
  random: Random,
  from: { readonly capacity: number; readonly count: number },
  isEligible: (slot: number) => boolean,
  into: number[],
): number {
  into.length = 0;
  if (from.capacity === 0) return 0;
  for (let draws = from.count * 8; draws > 0 && into.length < from.count; draws -= 1) {
    const slot = random.below(from.capacity);
    if (!into.includes(slot) && isEligible(slot)) into.push(slot);
  }
  const start = random.below(from.capacity);
  for (let step = 0; step < from.capacity && into.length < from.count; step += 1) {
    const slot = (start + step) % from.capacity;
    if (!into.includes(slot) && isEligible(slot)) into.push(slot);
  }
  return into.length;
}

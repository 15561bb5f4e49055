import { hashText } from '../../../base/hash.ts';

/** One seed for each hash function. The low three bits of a hash select the bit, and the others the byte. */
const seeds = [0x811c9dc5, 0x9e3779b9, 0x7f4a7c15, 0x2c1b3c6d];

/**
 * A fixed-size set of strings, stored outside the heap. `mayHave` can give false positives, but never false negatives.
 */
export class BloomFilter {
  readonly #bytes: Uint8Array;

  constructor(sizeBytes: number) {
    this.#bytes = new Uint8Array(Math.ceil(sizeBytes));
  }

  add(text: string): void {
    for (const seed of seeds) {
      const hash = hashText(text, seed);
      const at = (hash >>> 3) % this.#bytes.length;
      this.#bytes[at] = (this.#bytes[at] ?? 0) | (1 << (hash & 7));
    }
  }

  mayHave(text: string): boolean {
    for (const seed of seeds) {
      const hash = hashText(text, seed);
      if (((this.#bytes[(hash >>> 3) % this.#bytes.length] ?? 0) & (1 << (hash & 7))) === 0) return false;
    }
    return true;
  }
}

import { segmentStart } from './layout.js';

/**
 * Where some batches of a segment begin, so that a reader need not walk from its start. Filled while the segment is written and read; nothing of it is
 * on the disk.
 */
export class SeekIndex {
  readonly #sequences: number[] = [];
  readonly #places: number[] = [];

  /** Notes that a batch begins at a place; only those at some distance from each other are kept. */
  note(sequence: number, at: number): void {
    const index = this.#countUpTo(sequence);
    const [before, behind] = [this.#places[index - 1] ?? segmentStart, this.#places[index]];
    const distanceBytes = Math.min(distanceBytesMax, Math.max(distanceBytesMin, at / 64));
    if (at - before < distanceBytes || (behind !== undefined && behind - at < distanceBytes)) return;
    this.#sequences.splice(index, 0, sequence);
    this.#places.splice(index, 0, at);
  }

  /** The last known batch that begins at a sequence or before it. */
  find(sequence: number): { readonly sequence: number; readonly at: number } | undefined {
    const index = this.#countUpTo(sequence) - 1;
    const [known, at] = [this.#sequences[index], this.#places[index]];
    return known === undefined || at === undefined ? undefined : { sequence: known, at };
  }

  /** Where the first known batch behind a sequence begins. */
  findEnd(sequence: number): number | undefined {
    return this.#places[this.#countUpTo(sequence)];
  }

  /** How many of the known ones begin at a sequence or before it. */
  #countUpTo(sequence: number): number {
    let low = 0;
    let high = this.#sequences.length;
    if (high > 0 && (this.#sequences[high - 1] ?? 0) <= sequence) return high;
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((this.#sequences[middle] ?? 0) <= sequence) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

/** A seek checks half of the distance on average. It grows with the place, so a full segment of 64 MiB takes 12 KB of memory. */
const distanceBytesMin = 0x1000;
const distanceBytesMax = 0x2_0000;

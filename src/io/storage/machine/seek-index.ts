import { segmentStart } from './layout.ts';

/**
 * A sparse in-memory index from sequences to batch offsets in one segment, so that a reader need not scan from its
 * start. It is filled as the segment is read, and never stored.
 */
export class SeekIndex {
  readonly #sequences: number[] = [];
  readonly #offsets: number[] = [];

  /** Records the offset of a batch, unless it is too close to an existing entry. */
  record(sequence: number, at: number): void {
    const index = this.#countUpTo(sequence);
    const [before, after] = [this.#offsets[index - 1] ?? segmentStart, this.#offsets[index]];
    const distanceBytes = Math.min(distanceBytesMax, Math.max(distanceBytesMin, at / 64));
    if (at - before < distanceBytes || (after !== undefined && after - at < distanceBytes)) return;
    this.#sequences.splice(index, 0, sequence);
    this.#offsets.splice(index, 0, at);
  }

  /** Returns the last indexed batch that starts at or before `sequence`. */
  find(sequence: number): { readonly sequence: number; readonly at: number } | undefined {
    const index = this.#countUpTo(sequence) - 1;
    const [indexedSequence, at] = [this.#sequences[index], this.#offsets[index]];
    return indexedSequence === undefined || at === undefined ? undefined : { sequence: indexedSequence, at };
  }

  /** Returns the offset of the first indexed batch that starts after `sequence`. */
  findEnd(sequence: number): number | undefined {
    return this.#offsets[this.#countUpTo(sequence)];
  }

  /** Number of indexed batches that start at or before `sequence`. */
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

/**
 * Minimum distance between index entries. A seek scans half the distance on average. The distance grows with the
 * offset, so the index of a full 64 MiB segment takes 12 KB.
 */
const distanceBytesMin = 0x1000;
const distanceBytesMax = 0x2_0000;

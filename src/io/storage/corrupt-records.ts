import type { SequenceRange } from './machine/recovery.ts';

/** Maximum number of remembered ranges. Beyond it the oldest is forgotten, and is counted again if it is read again. */
const rangesMax = 1000;

/** The corrupt records that the readers of one log have found, so that each is counted once however often it is read. */
export class CorruptRecords {
  /** No two ranges overlap. */
  #ranges: readonly SequenceRange[] = [];

  /** Returns how many records of the range were not known yet. */
  add({ first, next }: SequenceRange): number {
    const overlapping = this.#ranges.filter((range) => range.first < next && first < range.next);
    const merged = {
      first: Math.min(first, ...overlapping.map((range) => range.first)),
      next: Math.max(next, ...overlapping.map((range) => range.next)),
    };
    this.#ranges = [...this.#ranges.filter((range) => !overlapping.includes(range)), merged].slice(-rangesMax);
    return overlapping.reduce((count, range) => count - (range.next - range.first), merged.next - merged.first);
  }
}

import { type SequenceRun, SequenceRuns } from './sequence-runs.ts';

/**
 * The records of one *origin*, the log of another stream, that this stream has.
 *
 * Records arrive in order, so one of them normally proves that no earlier one is missing. That does not hold after a
 * *hole*, a range of the local log that a torn write or corruption has made unreadable. Records after a hole are
 * therefore tracked individually, and the position stays at the first one that the hole may have had.
 */
export class OriginProgress {
  #next = 1;
  /** The records after a hole, and the local sequence of the first such hole. */
  #afterHole: { readonly holeAt: number; readonly runs: SequenceRuns } | undefined;

  /** The first sequence of the origin that may be missing. */
  get next(): number {
    return this.#next;
  }

  /** The local sequence of the hole, while there are records beyond `next`. */
  get holeAt(): number | undefined {
    return this.#afterHole?.holeAt;
  }

  /** Notes that no record before `next` is missing. */
  advance(next: number): void {
    this.#next = Math.max(this.#next, next);
    if (this.#afterHole === undefined) return;
    this.#next = this.#afterHole.runs.skip(this.#next);
    if (this.#next >= this.#afterHole.runs.end) this.#afterHole = undefined;
  }

  /** Notes records of the local log. `holeAt` is the local sequence of a hole before them, if there is one. */
  add(records: SequenceRun, holeAt: number | undefined): void {
    if (holeAt === undefined || records.first <= this.#next) this.advance(records.next);
    else this.#runsAfter(holeAt).add(records);
  }

  addAll(other: OriginProgress): void {
    if (other.#afterHole !== undefined) this.#runsAfter(other.#afterHole.holeAt).addAll(other.#afterHole.runs);
    this.advance(other.#next);
  }

  /** Returns the parts of a range that this stream does not have. */
  listMissing({ first, next }: SequenceRun): readonly SequenceRun[] {
    if (next <= this.#next) return [];
    const range = { first: Math.max(first, this.#next), next };
    return this.#afterHole?.runs.listMissing(range) ?? [range];
  }

  #runsAfter(holeAt: number): SequenceRuns {
    if (this.#afterHole === undefined || holeAt < this.#afterHole.holeAt) {
      this.#afterHole = { holeAt, runs: this.#afterHole?.runs ?? new SequenceRuns() };
    }
    return this.#afterHole.runs;
  }
}

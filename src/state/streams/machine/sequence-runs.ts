/** A half-open range of consecutive sequences. */
export interface SequenceRun {
  readonly first: number;
  readonly next: number;
}

/**
 * A set of sequences, stored as sorted runs that neither overlap nor touch. There can be many, because copying only
 * some topics of another stream omits a sequence for each skipped record.
 */
export class SequenceRuns {
  readonly #runs: SequenceRun[] = [];

  /** The sequence after the highest one, or 0 if the set is empty. */
  get end(): number {
    return this.#runs.at(-1)?.next ?? 0;
  }

  add({ first, next }: SequenceRun): void {
    if (first >= next) return;
    const runs = this.#runs;
    const count = this.#countUpTo(first);
    const from = (runs[count - 1]?.next ?? -1) >= first ? count - 1 : count;
    const joined = { first: Math.min(first, runs[from]?.first ?? first), next: this.skip(next) };
    runs.splice(from, this.#countUpTo(next) - from, joined);
  }

  addAll(other: SequenceRuns): void {
    for (const run of other.#runs) this.add(run);
  }

  has(sequence: number): boolean {
    return this.skip(sequence) > sequence;
  }

  /** Returns the first sequence from `sequence` on that is not in the set. */
  skip(sequence: number): number {
    return Math.max(sequence, this.#runs[this.#countUpTo(sequence) - 1]?.next ?? 0);
  }

  /** Returns the parts of a range that are not in the set. */
  listMissing({ first, next }: SequenceRun): readonly SequenceRun[] {
    const missing: SequenceRun[] = [];
    for (let from = this.skip(first); from < next;) {
      const to = Math.min(next, this.#runs[this.#countUpTo(from)]?.first ?? next);
      missing.push({ first: from, next: to });
      from = this.skip(to);
    }
    return missing;
  }

  /** Returns the number of runs that begin at or before `sequence`. */
  #countUpTo(sequence: number): number {
    let [from, to] = [0, this.#runs.length];
    while (from < to) {
      const middle = (from + to) >> 1;
      if ((this.#runs[middle]?.first ?? 0) <= sequence) from = middle + 1;
      else to = middle;
    }
    return from;
  }
}

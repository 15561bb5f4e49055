/** The first election and one split vote are normal. */
const normalTerms = 2;
const factorMax = 8;

/**
 * Gives elections more time while terms pass without a commit. An election needs two syncs in a row. If they take longer than its timeout, each
 * election is ended by the next one, and voters with slow disks never get a leader.
 */
export class ElectionPatience {
  #commit = -1;
  /** Terms that have begun since `#commit` was reached. */
  #terms = 0;

  termBegan(commit: number): void {
    this.#terms = commit === this.#commit ? this.#terms + 1 : 1;
    this.#commit = commit;
  }

  /** What the timeout is multiplied with. */
  factor(commit: number): number {
    return commit === this.#commit ? Math.min(factorMax, 2 ** Math.max(0, this.#terms - normalTerms)) : 1;
  }
}

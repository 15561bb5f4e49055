/** Number of terms without backoff. The first election and one split vote are normal. */
const normalTerms = 2;
const factorMax = 8;

/**
 * Exponential backoff of Raft's election timeout while terms pass without a commit. An election needs two consecutive
 * disk syncs: the candidate's and then each voter's. If these take longer than the timeout, each election is
 * interrupted by the next, and voters with slow disks never elect a leader.
 */
export class ElectionBackoff {
  /** The commit index when the latest term began; -1 before the first term. */
  #commit = -1;
  /** Number of terms that have begun since `#commit` was reached. */
  #terms = 0;

  termBegan(commit: number): void {
    this.#terms = commit === this.#commit ? this.#terms + 1 : 1;
    this.#commit = commit;
  }

  /** Returns the multiplier of the election timeout. */
  factor(commit: number): number {
    return commit === this.#commit ? Math.min(factorMax, 2 ** Math.max(0, this.#terms - normalTerms)) : 1;
  }
}

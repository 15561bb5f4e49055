/**
 * Minimum number of failures to report, because fewer may be a coincidence. The same number of later attempts without a
 * failure counts as a recovery.
 */
const failuresMin = 3;
/** Time without a failure that a recovery requires. An action is counted when it starts, but may fail much later. */
const recoveryMs = 60_000;
/** At this many failures the counts are halved, so that a long outage does not outweigh the successes since. */
const failuresMax = 1000;
/**
 * An idle rule makes no attempt that could show a recovery, so it stops counting as failing after this time. The streak
 * is retained, so that its next failure counts immediately.
 */
const quietMs = 3_600_000;

/**
 * Detects whether about half or more of the recent attempts have failed. `RuleMonitor` has one for the events of a rule
 * and one for its actions, and raises a health warning while either is failing. Successes need no call: each method
 * takes `tries`, the total number of attempts so far.
 */
export class FailureStreak {
  #failures = 0;
  /** Total number of attempts before the current streak began. */
  #triesBefore = 0;
  /** Total number of attempts at the last failure. */
  #triesAtLastFailure = 0;
  #lastFailureMs = 0;

  /** Records a failed attempt. */
  add(tries: number, nowMs: number): void {
    if (this.#hasEnded(tries, nowMs)) [this.#failures, this.#triesBefore] = [0, tries - 1];
    if (this.#failures >= failuresMax) {
      [this.#failures, this.#triesBefore] = [this.#failures / 2, (this.#triesBefore + tries) / 2];
    }
    this.#failures += 1;
    [this.#triesAtLastFailure, this.#lastFailureMs] = [tries, nowMs];
  }

  /**
   * True if the current streak has enough recent failures. An attempt after the last failure also counts as a recovery,
   * once `recoveryMs` has passed without another failure.
   */
  isFailing(tries: number, nowMs: number): boolean {
    if (tries > this.#triesAtLastFailure && nowMs - this.#lastFailureMs >= recoveryMs) return false;
    return this.#failures >= failuresMin && nowMs - this.#lastFailureMs < quietMs && !this.#hasEnded(tries, nowMs);
  }

  /** True if there is no streak: fewer than about half of its attempts have failed, or the rule has recovered. */
  #hasEnded(tries: number, nowMs: number): boolean {
    if (this.#failures === 0 || tries - this.#triesBefore > 2 * (this.#failures + 1)) return true;
    return tries - this.#triesAtLastFailure >= failuresMin && nowMs - this.#lastFailureMs >= recoveryMs;
  }
}

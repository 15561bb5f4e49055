/** Fewer failures may be chance. As many later tries without one are a recovery. */
const failuresMin = 3;
/** An action is counted when it begins, and may fail much later. */
const recoveryMs = 60_000;
/** Old failures then count half, so that a long outage does not outweigh what has worked since. */
const failuresMax = 1000;
/** A quiet rule has no try that could show its recovery. The run is remembered, so that its next failure counts at once. */
const quietMs = 3_600_000;

/** Finds out whether about half or more of the recent tries have failed. A success costs nothing here: each call gives the number of all `tries` so far. */
export class FailureRun {
  #failures = 0;
  #triesBefore = 0;
  #triesAtLast = 0;
  #lastAtMs = 0;

  /** One of the tries has failed. */
  add(tries: number, nowMs: number): void {
    if (this.#hasEnded(tries, nowMs)) [this.#failures, this.#triesBefore] = [0, tries - 1];
    if (this.#failures >= failuresMax) {
      [this.#failures, this.#triesBefore] = [this.#failures / 2, (this.#triesBefore + tries) / 2];
    }
    this.#failures += 1;
    [this.#triesAtLast, this.#lastAtMs] = [tries, nowMs];
  }

  /** False also while the last try has worked. */
  isFailing(tries: number, nowMs: number): boolean {
    if (tries > this.#triesAtLast && nowMs - this.#lastAtMs >= recoveryMs) return false;
    return this.#failures >= failuresMin && nowMs - this.#lastAtMs < quietMs && !this.#hasEnded(tries, nowMs);
  }

  #hasEnded(tries: number, nowMs: number): boolean {
    if (this.#failures === 0 || tries - this.#triesBefore > 2 * (this.#failures + 1)) return true;
    return tries - this.#triesAtLast >= failuresMin && nowMs - this.#lastAtMs >= recoveryMs;
  }
}

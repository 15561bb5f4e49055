/** Interval of the write tick: the longest delay of a record that no caller waits for. */
export const writeTickMs = 40;

/**
 * Writes are deferred once this many event loop turns within one tick have appended records that no caller waits for.
 * With fewer, deferring would save little.
 */
const turnsToDeferMin = 4;
const backoffMaxMs = 2000;

/**
 * Decides whether log records that no caller waits for are written immediately, or together at the next tick of a
 * periodic timer (`WriteTick`), which saves writes and syncs. They are deferred only while they arrive frequently.
 *
 * A program may publish each event only after it has read the previous one. That also produces frequent records, but
 * stalls as soon as one is deferred. Deferring therefore ends when no record arrived in the second half of a tick, and
 * resumes only after a backoff that grows with each such failure.
 */
export class WriteCoalescer {
  #isDeferring = false;
  /** Start of the current counting window, one tick long, in which `#turnCount` turns have appended records. */
  #windowStartMs = -Infinity;
  #turnCount = 0;
  #lastRecordMs = 0;
  /** Number of consecutive ticks with records since deferring began. */
  #tickCount = 0;
  #backoffMs = 0;
  /** End of the backoff, before which nothing is deferred. */
  #backoffUntilMs = -Infinity;

  /**
   * Called for a record while no write is scheduled. Returns true if the record is deferred; the caller MUST then call
   * `tick` at each tick until that returns false.
   */
  shouldDefer(nowMs: number): boolean {
    this.#lastRecordMs = nowMs;
    if (this.#isDeferring) return true;
    if (nowMs - this.#windowStartMs >= writeTickMs) {
      this.#windowStartMs = nowMs;
      this.#turnCount = 0;
    }
    this.#turnCount += 1;
    this.#isDeferring = this.#turnCount >= turnsToDeferMin && nowMs >= this.#backoffUntilMs;
    return this.#isDeferring;
  }

  /**
   * Called when a caller waits for the records after all. They no longer count toward deferring, because the tick would
   * only wake the process.
   */
  noteWait(): void {
    this.#turnCount = 0;
  }

  /** Handles the tick that was due at `dueMs`. Returns true if records continue to be deferred. */
  tick(dueMs: number): boolean {
    if (dueMs - this.#lastRecordMs < writeTickMs / 2) {
      this.#tickCount += 1;
      return true;
    }
    // Reset the backoff only if records kept arriving for at least two ticks. The first tick can follow the start of
    // deferring so closely that even a stalled publisher passes its test.
    this.#backoffMs = this.#tickCount > 1 ? 0 : Math.min(backoffMaxMs, Math.max(writeTickMs, 4 * this.#backoffMs));
    this.#backoffUntilMs = dueMs + this.#backoffMs;
    this.#isDeferring = false;
    this.#tickCount = 0;
    this.#windowStartMs = -Infinity;
    return false;
  }
}

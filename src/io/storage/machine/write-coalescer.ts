/** The longest wait of a record for which nobody waits. */
export const writeTickMs = 40;

/** Turns with such records within one tick. With fewer, waiting would save little. */
const denseTurns = 4;
const restMaxMs = 2000;

/**
 * Decides whether records for which nobody waits are written at once, or together at a tick. They wait only while they come densely.
 *
 * A program may publish each event only when it has read the one before. That looks dense too, but it stops as soon as a record waits. So waiting
 * ends when the second half of a tick has brought nothing, and begins later after each such failure.
 */
export class WriteCoalescer {
  #isWaiting = false;
  #countFromMs = -Infinity;
  #turnCount = 0;
  #lastMs = 0;
  #tickCount = 0;
  #restMs = 0;
  #restUntilMs = -Infinity;

  /** A record comes, and no write is planned yet. Returns true if it waits. Then `tick` MUST follow, until that returns false. */
  take(nowMs: number): boolean {
    this.#lastMs = nowMs;
    if (this.#isWaiting) return true;
    if (nowMs - this.#countFromMs >= writeTickMs) {
      this.#countFromMs = nowMs;
      this.#turnCount = 0;
    }
    this.#turnCount += 1;
    this.#isWaiting = this.#turnCount >= denseTurns && nowMs >= this.#restUntilMs;
    return this.#isWaiting;
  }

  /** Somebody waits for the records so far after all. They are no reason to begin a tick, which would only wake the process. */
  noteWait(): void {
    this.#turnCount = 0;
  }

  /** The tick that was due at this time has come. Returns true if records go on waiting. */
  tick(dueMs: number): boolean {
    if (dueMs - this.#lastMs < writeTickMs / 2) {
      this.#tickCount += 1;
      return true;
    }
    // The first tick can come too soon to prove anything.
    this.#restMs = this.#tickCount > 1 ? 0 : Math.min(restMaxMs, Math.max(writeTickMs, 4 * this.#restMs));
    this.#restUntilMs = dueMs + this.#restMs;
    this.#isWaiting = false;
    this.#tickCount = 0;
    this.#countFromMs = -Infinity;
    return false;
  }
}

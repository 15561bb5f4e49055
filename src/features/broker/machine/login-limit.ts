/** The initial limit. A burst of this many logins never waits. */
const initialLimit = 128;
/** The lowest limit. It ensures that logins make progress, whatever is slow. */
export const limitMin = 16;
/**
 * Queueing delay that logins may add to each other. A lower value would shrink the batches in which they share writes.
 */
const queueingMs = 500;
/**
 * Upper bound of the base duration. Clients commonly time out after 10 s, so a longer duration never counts as normal.
 */
const baseMsMax = 3000;

/**
 * Computes how many MQTT clients `LoginQueue` lets log in concurrently: enough to keep the cluster busy when a fleet
 * reconnects, but few enough that each login finishes in time. By Little's law, the limit is the login rate times the
 * target duration, wherever in the cluster the logins queue.
 *
 * As in TCP's BBR, the target starts from twice a base duration that does not depend on concurrency, such as the round
 * trip to an authentication server. The limit therefore doubles in each measurement period until something is
 * saturated, and then follows the rate.
 */
export class LoginLimit {
  #limit = initialLimit;
  /** Estimated duration of a login without queueing. */
  #baseMs: number | undefined;
  /** Time since which the limit has been `limitMin`, or `Infinity` if it is higher. */
  #atMinSinceMs = Infinity;
  #period: { readonly sinceMs: number; count: number; totalMs: number } | undefined;

  get limit(): number {
    return this.#limit;
  }

  /** Twice the target duration. A login that runs for longer counts as overdue. */
  get overdueMs(): number {
    return 2 * this.#targetMs;
  }

  get #targetMs(): number {
    return 2 * (this.#baseMs ?? 0) + queueingMs;
  }

  /**
   * Discards the current period. Called when no login waits, because the rate then shows demand rather than capacity.
   */
  pause(): void {
    this.#period = undefined;
  }

  /** Records a login that succeeded while others were waiting. */
  measure(beganMs: number, nowMs: number): void {
    this.#baseMs ??= Math.min(nowMs - beganMs, baseMsMax);
    const period = (this.#period ??= { sinceMs: beganMs, count: 0, totalMs: 0 });
    period.count += 1;
    period.totalMs += nowMs - beganMs;
    const elapsedMs = nowMs - period.sinceMs;
    if (period.count < this.#limit && elapsedMs < this.#targetMs) return;
    const meanMs = period.totalMs / period.count;
    // Normally the base only falls, to the lowest mean so far. But if logins are still slow when the limit is already
    // at its minimum, queueing cannot be the cause. The base may then rise to the mean, up to `baseMsMax`.
    this.#baseMs = Math.min(meanMs, beganMs >= this.#atMinSinceMs ? baseMsMax : this.#baseMs);
    // The limit is fully used, so limit / duration is the rate. Counting would be less exact, because logins that begin
    // together also end together.
    const targetLimit = (this.#limit / meanMs) * this.#targetMs;
    this.#limit = Math.round(Math.max(limitMin, this.#limit / 2, Math.min(2 * this.#limit, targetLimit)));
    this.#atMinSinceMs = this.#limit === limitMin ? Math.min(this.#atMinSinceMs, nowMs) : Infinity;
    this.#period = { sinceMs: nowMs, count: 0, totalMs: 0 };
  }
}

/** A burst of this size never waits. */
const initialLimit = 128;
/** Logins never stop, whatever is slow. */
export const limitMin = 16;
/** How much logins may delay each other. Less would shrink the batches in which they share their writes. */
const queueingMs = 500;
/** Clients commonly give up after 10 s, so a longer duration never counts as normal. */
const baseMsMax = 3000;

/**
 * How many logins may run at once. By Little's law, that is their rate times the duration that we accept, wherever in the cluster they queue up.
 * As in TCP's BBR, that duration starts from twice a base that concurrency does not change, such as the round trip to an authentication server.
 * So the limit doubles in each period until something is saturated, and then follows the rate.
 */
export class LoginLimit {
  #limit = initialLimit;
  #baseMs: number | undefined;
  /** Since when the limit is `limitMin`. */
  #lowestMs = Infinity;
  #period: { readonly sinceMs: number; count: number; totalMs: number } | undefined;

  get limit(): number {
    return this.#limit;
  }

  /** Twice the duration that the limit aims at. */
  get overdueMs(): number {
    return 2 * this.#targetMs;
  }

  get #targetMs(): number {
    return 2 * (this.#baseMs ?? 0) + queueingMs;
  }

  /** Nobody waits, so the rate shows the demand and not the capacity. */
  pause(): void {
    this.#period = undefined;
  }

  /** A login has succeeded while others wait. */
  measure(beganMs: number, nowMs: number): void {
    this.#baseMs ??= Math.min(nowMs - beganMs, baseMsMax);
    const period = (this.#period ??= { sinceMs: beganMs, count: 0, totalMs: 0 });
    period.count += 1;
    period.totalMs += nowMs - beganMs;
    const elapsedMs = nowMs - period.sinceMs;
    if (period.count < this.#limit && elapsedMs < this.#targetMs) return;
    const meanMs = period.totalMs / period.count;
    // A delay that remains at the lowest limit does not come from logins, so it is the new base.
    this.#baseMs = Math.min(meanMs, beganMs >= this.#lowestMs ? baseMsMax : this.#baseMs);
    // All places are taken, so this is the rate. Counting would be less exact, because logins that begin together also end together.
    const wanted = (this.#limit / meanMs) * this.#targetMs;
    this.#limit = Math.round(Math.max(limitMin, this.#limit / 2, Math.min(2 * this.#limit, wanted)));
    this.#lowestMs = this.#limit === limitMin ? Math.min(this.#lowestMs, nowMs) : Infinity;
    this.#period = { sinceMs: nowMs, count: 0, totalMs: 0 };
  }
}

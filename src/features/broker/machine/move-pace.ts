/** What is known of the brokers that get the clients. `unknown`: one runs an earlier release, which does not tell. */
export type Pressure = 'free' | 'queued' | 'unknown';

/** Clients a second. */
const firstRate = 100;
const rateMin = 10;
/** For each second. Clients return up to 5 s after their disconnect, so the rate is up to 50 % too high before a queue shows that. */
const growth = 1.08;
/** A queue within this time after a reduction is caused by clients that left before it. */
const feedbackMs = 5000;
/** A stall must not be followed by a burst. */
const stepMsMax = 500;

/** How many clients may be disconnected: slowly more while the other brokers keep up, and none while logins queue there. */
export class MovePace {
  #rate = firstRate;
  #credit = 0;
  #takenMs: number;
  #reducedMs = -Infinity;

  constructor(nowMs: number) {
    this.#takenMs = nowMs;
  }

  /** The number for the time since the last call. `neededRate` is that of a deadline, and holds under any pressure. */
  take(nowMs: number, pressure: Pressure, neededRate = 0): number {
    const passedMs = nowMs - this.#takenMs;
    const seconds = Math.min(passedMs, stepMsMax) / 1000;
    this.#takenMs = nowMs;
    if (pressure === 'free') this.#rate *= growth ** seconds;
    else if (pressure === 'queued' && nowMs - this.#reducedMs >= feedbackMs) {
      this.#rate = Math.max(rateMin, this.#rate / 2);
      this.#reducedMs = nowMs;
    }
    this.#credit += Math.max(pressure === 'queued' ? 0 : this.#rate * seconds, (neededRate * passedMs) / 1000);
    const count = Math.floor(this.#credit);
    this.#credit -= count;
    return count;
  }
}

/**
 * The load of the brokers that receive the moved clients. `free` means that they keep up, and `queued` that logins wait
 * there.
 */
export type Pressure = 'free' | 'queued';

/** Initial rate, in clients per second. */
const firstRate = 100;
const rateMin = 10;
/**
 * Factor by which the rate grows per second. Clients reconnect up to 5 s after their disconnect, so the rate overshoots
 * by up to 50 % before a queue appears.
 */
const growth = 1.08;
/**
 * Minimum time between two reductions. A queue within this time is caused by clients that were disconnected before the
 * last reduction.
 */
const feedbackMs = 5000;
/** Most elapsed time that one step takes into account, so that a stall is not followed by a burst. */
const stepMsMax = 500;

/**
 * Paces the moving of MQTT clients to other nodes, before a node stops or in a rebalance. A client is moved by
 * disconnecting it, so that it reconnects elsewhere. The rate grows slowly while the other brokers keep up, and
 * disconnects pause while logins queue there.
 */
export class MovePace {
  #rate = firstRate;
  #fractionalClients = 0;
  #lastTakeMs: number;
  #reducedMs = -Infinity;

  constructor(nowMs: number) {
    this.#lastTakeMs = nowMs;
  }

  /**
   * Returns how many clients may be disconnected for the time since the last call. `neededRate` is the minimum that a
   * deadline requires, and applies under any pressure.
   */
  take(nowMs: number, pressure: Pressure, neededRate = 0): number {
    const passedMs = nowMs - this.#lastTakeMs;
    const seconds = Math.min(passedMs, stepMsMax) / 1000;
    this.#lastTakeMs = nowMs;
    if (pressure === 'free') this.#rate *= growth ** seconds;
    else if (nowMs - this.#reducedMs >= feedbackMs) {
      this.#rate = Math.max(rateMin, this.#rate / 2);
      this.#reducedMs = nowMs;
    }
    this.#fractionalClients += Math.max(
      pressure === 'queued' ? 0 : this.#rate * seconds,
      (neededRate * passedMs) / 1000,
    );
    const count = Math.floor(this.#fractionalClients);
    this.#fractionalClients -= count;
    return count;
  }
}

/**
 * Lifeguard's local health multiplier (Dadgar et al., section IV-A): an estimate of how unreliable this node's own
 * network and CPU are. A failed probe, a missing nack (the report of a member that was to probe on this node's behalf)
 * and an accusation against this node add one; an acknowledged probe subtracts one. An unhealthy node waits longer
 * before it suspects others.
 */
export class LocalHealth {
  readonly #max: number;
  #score = 0;

  constructor(max: number) {
    this.#max = max;
  }

  /** The score, from 0 (healthy) to the maximum. */
  get score(): number {
    return this.#score;
  }

  /** Factor for probe periods and timeouts. */
  get factor(): number {
    return this.#score + 1;
  }

  change(by: number): void {
    this.#score = Math.max(0, Math.min(this.#max, this.#score + by));
  }
}

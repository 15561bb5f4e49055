/**
 * Lifeguard's local health multiplier (Dadgar et al., section IV-A): how much this node doubts its own network and
 * processor. A failed probe, a missing nack and an accusation against this node add one; an answered probe subtracts
 * one. An unhealthy node waits longer before it suspects others.
 */
export class LocalHealth {
  readonly #max: number;
  #score = 0;

  constructor(max: number) {
    this.#max = max;
  }

  /** 0 is healthy. */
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

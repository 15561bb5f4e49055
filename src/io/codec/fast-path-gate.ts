/**
 * Decides whether to try a fast path. It is always tried until it has failed for many values in a row, and then only
 * occasionally. Otherwise values that the fast path cannot handle would pay for it every time.
 */
export class FastPathGate {
  readonly #failuresMax: number;
  #failures = 0;

  constructor(failuresMax: number) {
    this.#failuresMax = failuresMax;
  }

  /** Returns whether to try the fast path. Each call counts as a failure until `succeed` is called. */
  isWorthTrying(): boolean {
    this.#failures += 1;
    return this.#failures <= this.#failuresMax || this.#failures % probeInterval === 0;
  }

  succeed(): void {
    this.#failures = 0;
  }
}

/** After too many failures, the fast path is tried only for every nth value. */
const probeInterval = 16;

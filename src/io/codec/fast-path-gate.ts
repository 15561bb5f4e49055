/**
 * Says whether a fast path is worth a try: always, until it has failed for many values in a row, and then once in a few. Values that the
 * fast path cannot handle would otherwise pay for it each time.
 */
export class FastPathGate {
  readonly #failuresMax: number;
  #failures = 0;

  constructor(failuresMax: number) {
    this.#failuresMax = failuresMax;
  }

  /** Counts a failure, until `succeed` is called. */
  isWorthTrying(): boolean {
    this.#failures += 1;
    return this.#failures <= this.#failuresMax || this.#failures % oneIn === 0;
  }

  succeed(): void {
    this.#failures = 0;
  }
}

const oneIn = 16;

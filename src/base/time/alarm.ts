import { type CancelTimer, type Clock, toMonotonicMs } from '../clock.ts';

/** A single timer that fires at the earliest of the requested times. */
export class Alarm {
  readonly #clock: Clock;
  readonly #fire: () => void;
  /**
   * The time for which the timer is set. `Infinity` means that it is not set, and `-Infinity` that it is stopped for
   * good.
   */
  #atMs = Infinity;
  #cancel: CancelTimer | undefined;

  constructor(clock: Clock, fire: () => void) {
    this.#clock = clock;
    this.#fire = fire;
  }

  set(atMs: number): void {
    if (atMs >= this.#atMs) return;
    this.#cancel?.();
    this.#atMs = atMs;
    this.#cancel = this.#clock.setTimer(toMonotonicMs(Math.max(atMs, this.#clock.now())), () => {
      this.#atMs = Infinity;
      this.#fire();
    });
  }

  /** Cancels the timer permanently. Later calls of `set` have no effect. */
  stop(): void {
    this.#cancel?.();
    this.#atMs = -Infinity;
  }
}

import { type CancelTimer, type Clock, toMonotonicMs } from '../../../base/clock.js';

/** A smaller step of the wall clock is not followed. */
const stepMsMin = 100;

/** The clock and the one timer of a rule. It shows the wall clock, but follows a step of it only in `adjust`, so that durations stay right. */
export class RuleTime {
  readonly #clock: Clock;
  readonly #wake: () => void;
  #baseMs: number;
  #wakeMs = Infinity;
  #cancel: CancelTimer | undefined;

  constructor(clock: Clock, wake: () => void) {
    this.#clock = clock;
    this.#wake = wake;
    this.#baseMs = Math.round(clock.wallMs() - clock.now());
  }

  get isStopped(): boolean {
    return this.#wakeMs === -Infinity;
  }

  now(): number {
    return Math.floor(this.#clock.now()) + this.#baseMs;
  }

  /** Follows a step of the wall clock, and returns its size. */
  adjust(): number {
    const beforeMs = this.now();
    const stepMs = Math.round(this.#clock.wallMs() - beforeMs);
    // The process may have paused between the two readings.
    if (Math.abs(stepMs) < stepMsMin || this.now() - beforeMs > 10) return 0;
    this.#baseMs += stepMs;
    this.#wakeMs += stepMs;
    return stepMs;
  }

  /** Calls `wake` at this time, unless it is called earlier. */
  wakeAt(timeMs: number): void {
    if (timeMs < this.#wakeMs) this.#set(timeMs);
  }

  stop(): void {
    this.#cancel?.();
    this.#wakeMs = -Infinity;
  }

  #set(timeMs: number): void {
    this.#cancel?.();
    // A timer of days would not notice that the wall clock was set.
    this.#wakeMs = Math.min(timeMs, this.now() + 60_000);
    this.#cancel = this.#clock.setTimer(toMonotonicMs(this.#wakeMs - this.#baseMs), () => {
      this.#wakeMs = Infinity;
      this.#wake();
    });
  }
}

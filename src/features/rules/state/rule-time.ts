import { type CancelTimer, type Clock, toMonotonicMs } from '../../../base/clock.ts';

/** Steps of the wall clock that are smaller than this are ignored. */
const stepMsMin = 100;

/**
 * The clock and the single timer of a rule. The clock shows wall-clock time but advances monotonically. It follows a
 * step of the wall clock only in `adjust`, so that durations stay correct.
 */
export class RuleTime {
  readonly #clock: Clock;
  readonly #wake: () => void;
  #baseMs: number;
  /** When the timer fires. `Infinity` if it is not set, and `-Infinity` after `stop`. */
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

  /** Follows a step of the wall clock, and returns its size, or 0 if there was none. */
  adjust(): number {
    const beforeMs = this.now();
    const stepMs = Math.round(this.#clock.wallMs() - beforeMs);
    // Ignore the difference if the process was suspended between the two clock readings.
    if (Math.abs(stepMs) < stepMsMin || this.now() - beforeMs > 10) return 0;
    this.#baseMs += stepMs;
    this.#wakeMs += stepMs;
    return stepMs;
  }

  /** Schedules `wake` for `timeMs`, unless it is already scheduled earlier. */
  wakeAt(timeMs: number): void {
    if (timeMs < this.#wakeMs) this.#set(timeMs);
  }

  stop(): void {
    this.#cancel?.();
    this.#wakeMs = -Infinity;
  }

  #set(timeMs: number): void {
    this.#cancel?.();
    // Wake at least once a minute, because a long timer would not notice a step of the wall clock.
    this.#wakeMs = Math.min(timeMs, this.now() + 60_000);
    this.#cancel = this.#clock.setTimer(toMonotonicMs(this.#wakeMs - this.#baseMs), () => {
      this.#wakeMs = Infinity;
      this.#wake();
    });
  }
}

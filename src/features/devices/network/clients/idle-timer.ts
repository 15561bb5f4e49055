import { after, type CancelTimer, type Clock, type MonotonicMs } from '../../../../base/clock.ts';
import { whenOverdue } from '../../../../base/time/when-overdue.ts';

/** An idle timeout that can be extended for each message without creating a new timer. */
export class IdleTimer {
  readonly #clock: Clock;
  readonly #onIdle: () => void;
  #deadline: MonotonicMs | undefined;
  /**
   * When the scheduled timer fires. `Infinity` if none is scheduled. `-Infinity` after `stop`, so that no deadline is
   * earlier.
   */
  #timerAt = Infinity;
  #cancel: CancelTimer | undefined;

  constructor(clock: Clock, onIdle: () => void) {
    this.#clock = clock;
    this.#onIdle = onIdle;
  }

  /** Sets the deadline to `durationMs` from now. */
  reset(durationMs: number): void {
    this.#deadline = after(this.#clock.now(), durationMs);
    if (this.#deadline < this.#timerAt) this.#schedule(this.#deadline);
  }

  /** Stops the timer permanently. Later calls of `reset` do nothing. */
  stop(): void {
    this.#cancel?.();
    this.#timerAt = -Infinity;
  }

  #schedule(at: MonotonicMs): void {
    this.#cancel?.();
    this.#timerAt = at;
    this.#cancel = whenOverdue(this.#clock, at, () => {
      this.#timerAt = Infinity;
      if (this.#deadline !== undefined && this.#deadline > at) this.#schedule(this.#deadline);
      else this.#onIdle();
    });
  }
}

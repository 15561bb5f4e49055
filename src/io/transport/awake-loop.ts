import { after, type Clock, type MonotonicMs } from '../../base/clock.ts';

export interface AwakeLoopOptions {
  readonly clock: Clock;
  /** Longest time that the event loop stays awake after bytes were sent, in microseconds. */
  readonly awakeMaxUs: number;
}

/**
 * Busy-polls the event loop for a moment after this process has sent bytes, so that the response does not have to wake
 * it up. On a machine with idle cores, a wake-up takes longer than most calls. Polling uses a whole core
 * (decisions/0011). Any received bytes count as the response.
 *
 * It backs off if there are no responses: after each wait that times out, it ignores the next 1, 2, 4, ... sends, up to
 * `skipMax`. Each timely response halves that number.
 */
export class AwakeLoop {
  readonly #clock: Clock;
  readonly #awakeMaxMs: number;
  /** End of the current wait; `undefined` when there is none. */
  #until: MonotonicMs | undefined;
  #isScheduled = false;
  /** Number of sends to ignore after the next wait that times out. */
  #nextSkipCount = 1;
  /** Sends that are still to be ignored. */
  #sendsToSkip = 0;

  constructor(options: AwakeLoopOptions) {
    this.#clock = options.clock;
    this.#awakeMaxMs = options.awakeMaxUs / 1000;
  }

  onSent(): void {
    // A send does not extend the current wait. Otherwise a process that sends continuously would poll forever.
    if (this.#until !== undefined) return;
    if (this.#sendsToSkip > 0) {
      this.#sendsToSkip -= 1;
      return;
    }
    this.#until = after(this.#clock.now(), this.#awakeMaxMs);
    this.#scheduleTurn();
  }

  onReceived(): void {
    if (this.#until === undefined) return;
    this.#until = undefined;
    this.#nextSkipCount = Math.max(this.#nextSkipCount / 2, 1);
  }

  /** Schedules another turn, which makes the event loop poll for I/O instead of sleeping. */
  #scheduleTurn(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#clock.afterTurn(this.#onTurn);
  }

  readonly #onTurn = (): void => {
    this.#isScheduled = false;
    if (this.#until === undefined) return;
    if (this.#clock.now() < this.#until) {
      this.#scheduleTurn();
      return;
    }
    this.#until = undefined;
    this.#sendsToSkip = this.#nextSkipCount;
    this.#nextSkipCount = Math.min(this.#nextSkipCount * 2, skipMax);
  };
}

/** Limit of the backoff. With one wait per 64 sends, a process that never gets responses loses almost no time. */
const skipMax = 64;

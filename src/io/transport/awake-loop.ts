import { after, type Clock, type MonotonicMs } from '../../base/clock.js';

/** How an `AwakeLoop` waits. */
export interface AwakeLoopOptions {
  readonly clock: Clock;
  /** Longest time that the event loop stays awake after bytes were sent, in microseconds. */
  readonly awakeMaxUs: number;
}

/**
 * Keeps the event loop awake for a moment after this process sent bytes, so that the answer does not have to wake it up: on a machine with
 * idle cores a wake-up takes longer than most calls. Meanwhile the loop polls for bytes and uses a whole core (decisions/0011). Any
 * received bytes count as the answer.
 *
 * Without answers it soon stops: after each wait that no answer ended, it ignores the next 1, 2, 4, ... sends, up to `skipMax`. Each answer
 * in time halves that number.
 */
export class AwakeLoop {
  readonly #clock: Clock;
  readonly #awakeMaxMs: number;
  /** End of the current wait; `undefined` when there is none. */
  #until: MonotonicMs | undefined;
  #isPlanned = false;
  /** How many sends are ignored after the next wait without an answer. */
  #skipNext = 1;
  /** Sends that are still to be ignored. */
  #skip = 0;

  constructor(options: AwakeLoopOptions) {
    this.#clock = options.clock;
    this.#awakeMaxMs = options.awakeMaxUs / 1000;
  }

  /** Bytes were written. */
  onSent(): void {
    // Sending during a wait does not make it longer. Otherwise a process that sends all the time would wait for ever.
    if (this.#until !== undefined) return;
    if (this.#skip > 0) {
      this.#skip -= 1;
      return;
    }
    this.#until = after(this.#clock.now(), this.#awakeMaxMs);
    this.#plan();
  }

  /** Bytes have come. */
  onReceived(): void {
    if (this.#until === undefined) return;
    this.#until = undefined;
    this.#skipNext = Math.max(this.#skipNext / 2, 1);
  }

  /** A planned turn keeps the loop from sleeping: it polls for bytes and goes on. */
  #plan(): void {
    if (this.#isPlanned) return;
    this.#isPlanned = true;
    this.#clock.afterTurn(this.#onTurn);
  }

  readonly #onTurn = (): void => {
    this.#isPlanned = false;
    if (this.#until === undefined) return;
    if (this.#clock.now() < this.#until) return this.#plan();
    this.#until = undefined;
    this.#skip = this.#skipNext;
    this.#skipNext = Math.min(this.#skipNext * 2, skipMax);
  };
}

/** With one wait for 64 sends, a process that never gets answers loses almost no time. */
const skipMax = 64;

import { after, type Clock } from '../../core/clock.js';
import type { StreamKind } from './api.js';

/** Waits until streams or connections have ended. Its owner calls `check` whenever one may have. */
export class StreamDrain {
  readonly #clock: Clock;
  readonly #isIdle: (kinds: readonly StreamKind[]) => boolean;
  readonly #waiting = new Set<() => boolean>();

  constructor(clock: Clock, isIdle: (kinds: readonly StreamKind[]) => boolean) {
    this.#clock = clock;
    this.#isIdle = isIdle;
  }

  /** Resolves true when no stream of these kinds is open, false after `timeoutMs`. */
  wait(timeoutMs: number, kinds: readonly StreamKind[]): Promise<boolean> {
    return this.#until(() => this.#isIdle(kinds), timeoutMs);
  }

  /** Resolves true when the condition holds, or false after the longest time that a connection takes to end. */
  ended(condition: () => boolean): Promise<boolean> {
    return this.#until(condition, endingMaxMs);
  }

  check(): void {
    if (this.#waiting.size === 0) return;
    for (const waiter of this.#waiting) if (waiter()) this.#waiting.delete(waiter);
  }

  #until(condition: () => boolean, timeoutMs: number): Promise<boolean> {
    if (condition()) return Promise.resolve(true);
    return new Promise((resolve) => {
      const cancel = this.#clock.setTimer(after(this.#clock.now(), timeoutMs), () => {
        this.#waiting.delete(waiter);
        resolve(condition());
      });
      const waiter = (): boolean => {
        if (!condition()) return false;
        cancel();
        resolve(true);
        return true;
      };
      this.#waiting.add(waiter);
    });
  }
}

/** Closed connections are reported within one turn; the limit is for a process that is blocked. */
const endingMaxMs = 5000;

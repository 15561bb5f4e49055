import type { Clock } from '../../base/clock.ts';
import { Listeners } from '../../base/listeners.ts';
import { waitUntil } from '../../base/time/waiting.ts';
import type { StreamKind } from './api.ts';

/**
 * Lets a node that is shutting down wait until its open RSocket streams, or its connections, have ended. The owner
 * calls `check` whenever one may have.
 */
export class StreamDrain {
  readonly #clock: Clock;
  readonly #isIdle: (kinds: readonly StreamKind[]) => boolean;
  readonly #waiters = new Listeners<void>();

  constructor(clock: Clock, isIdle: (kinds: readonly StreamKind[]) => boolean) {
    this.#clock = clock;
    this.#isIdle = isIdle;
  }

  /** Resolves true when no stream of these kinds is open, false after `timeoutMs`. */
  wait(timeoutMs: number, kinds: readonly StreamKind[]): Promise<boolean> {
    return this.#until(() => this.#isIdle(kinds), timeoutMs);
  }

  /** Resolves true when the condition holds, or false after `endingMaxMs`. */
  waitForEnd(condition: () => boolean): Promise<boolean> {
    return this.#until(condition, endingMaxMs);
  }

  check(): void {
    this.#waiters.tell();
  }

  async #until(condition: () => boolean, timeoutMs: number): Promise<boolean> {
    return (await waitUntil(this.#clock, timeoutMs, condition, (check) => this.#waiters.add(check))) || condition();
  }
}

/**
 * Timeout for connections to end. Closed connections are reported within one turn, so it only matters if the process is
 * blocked.
 */
const endingMaxMs = 5000;

import type { Clock } from '../../core/clock.js';
import { Listeners } from '../../core/listeners.js';
import { waitUntil } from '../../core/time/waiting.js';
import type { StreamKind } from './api.js';
import type { LinkHub } from './link-hub.js';

type DrainedHub = Pick<LinkHub, 'drainCount' | 'streamCount'>;

/** Waits until streams or connections have ended. Its owner calls `check` whenever one may have. */
export class StreamDrain {
  readonly #clock: Clock;
  readonly #hub: DrainedHub;
  readonly #waiting = new Listeners<void>();

  constructor(clock: Clock, hub: DrainedHub) {
    this.#clock = clock;
    this.#hub = hub;
  }

  /** Resolves true when no stream of these kinds is open, false after `timeoutMs`. */
  wait(timeoutMs: number, kinds: readonly StreamKind[]): Promise<boolean> {
    return this.#until(() => this.#hub.streamCount(kinds) === 0, timeoutMs);
  }

  /** Resolves true when the condition holds, or false after the longest time that a connection takes to end. */
  ended(condition: () => boolean): Promise<boolean> {
    return this.#until(condition, endingMaxMs);
  }

  check(): void {
    this.#waiting.tell();
  }

  async #until(condition: () => boolean, timeoutMs: number): Promise<boolean> {
    this.#hub.drainCount += 1;
    try {
      return (await waitUntil(this.#clock, timeoutMs, condition, (look) => this.#waiting.add(look))) || condition();
    } finally {
      this.#hub.drainCount -= 1;
    }
  }
}

/** Closed connections are reported within one turn; the limit is for a process that is blocked. */
const endingMaxMs = 5000;

import type { Clock } from '../../base/clock.js';
import { RateLimit } from '../../base/time/rate-limit.js';
import { sleep } from '../../base/time/waiting.js';

/** Limits how many bytes leave in a second, over everything that shares it. A part that is larger than a second's share goes whole, and the next ones wait for it. */
export class ByteThrottle {
  readonly #clock: Clock;
  readonly #limit: RateLimit;

  constructor(bytesPerSecond: number, clock: Clock) {
    this.#clock = clock;
    this.#limit = new RateLimit(bytesPerSecond, 0);
  }

  /** Resolves when these bytes may leave. Calls are served in order. */
  take(bytes: number): Promise<void> {
    const now = this.#clock.now();
    const waitMs = this.#limit.waitMs(now);
    this.#limit.spend(bytes, now);
    return waitMs === 0 ? Promise.resolve() : sleep(this.#clock, waitMs);
  }
}

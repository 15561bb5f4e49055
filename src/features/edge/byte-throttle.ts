import type { Clock } from '../../base/clock.ts';
import { RateLimit } from '../../base/time/rate-limit.ts';
import { sleep } from '../../base/time/waiting.ts';

/**
 * Limits the bandwidth with which an edge (a remote node or cluster) sends the records of its streams to its hub. All
 * senders that share it together stay within `bytesPerSecond`. A chunk larger than one second's budget is sent whole,
 * and delays the following ones.
 */
export class ByteThrottle {
  readonly #clock: Clock;
  readonly #limit: RateLimit;

  constructor(bytesPerSecond: number, clock: Clock) {
    this.#clock = clock;
    this.#limit = new RateLimit(bytesPerSecond, 0);
  }

  /** Resolves when these bytes may be sent. Calls are served in order. */
  take(bytes: number): Promise<void> {
    const now = this.#clock.now();
    const waitMs = this.#limit.waitMs(now);
    this.#limit.spend(bytes, now);
    return waitMs === 0 ? Promise.resolve() : sleep(this.#clock, waitMs);
  }
}

import type { Clock } from '../../core/clock.js';
import { sleep } from '../../core/time/waiting.js';

/** Limits how many bytes leave in a second, over everything that shares it. A part that is larger than a second's share goes whole, and the next ones wait for it. */
export class Pace {
  readonly #clock: Clock;
  readonly #bytesPerMs: number;
  /** When everything that was taken so far has had its time. */
  #freeAt: number;

  constructor(bytesPerSecond: number, clock: Clock) {
    this.#clock = clock;
    this.#bytesPerMs = bytesPerSecond / 1000;
    this.#freeAt = clock.now();
  }

  /** Resolves when these bytes may leave. Calls are served in order. */
  take(bytes: number): Promise<void> {
    const now = this.#clock.now();
    const waitMs = this.#freeAt - now;
    this.#freeAt = Math.max(now, this.#freeAt) + bytes / this.#bytesPerMs;
    if (waitMs <= 0) return Promise.resolve();
    return sleep(this.#clock, waitMs);
  }
}

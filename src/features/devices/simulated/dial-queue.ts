import type { Clock } from '../../../base/clock.ts';
import { Alarm } from '../../../base/time/alarm.ts';
import { RateLimit } from '../../../base/time/rate-limit.ts';

/** A device that waits in the queue to connect. */
export interface Dialer {
  dial(): void;
}

/**
 * Maximum number of concurrent connection attempts. It is below the default listen backlog of a Node.js server, 511.
 */
const connectingMax = 256;
/** Burst size of the rate limit, expressed as the time that it takes to refill. */
const burstMs = 50;

/**
 * Limits the rate at which simulated devices connect to the broker. It also caps the concurrent attempts, so it slows
 * down further if the broker does not keep up.
 */
export class DialQueue {
  readonly #clock: Clock;
  readonly #rate: RateLimit;
  readonly #alarm: Alarm;
  readonly #waiting = new Set<Dialer>();
  readonly #connecting = new Set<Dialer>();

  constructor(clock: Clock, perSecond: number) {
    this.#clock = clock;
    this.#rate = new RateLimit(perSecond, Math.max(1, (perSecond * burstMs) / 1000));
    this.#alarm = new Alarm(clock, () => this.#dialQueued());
  }

  /** Queues a dialer. Its `dial` is never called synchronously. */
  add(dialer: Dialer): void {
    this.#waiting.add(dialer);
    this.#schedule();
  }

  /** Frees the slot of a dialer that has connected or failed. */
  release(dialer: Dialer): void {
    if (this.#connecting.delete(dialer)) this.#schedule();
  }

  stop(): void {
    this.#waiting.clear();
    this.#alarm.stop();
  }

  #schedule(): void {
    if (this.#waiting.size === 0 || this.#connecting.size >= connectingMax) return;
    const nowMs = this.#clock.now();
    this.#alarm.set(nowMs + Math.ceil(this.#rate.waitMs(nowMs, 1)));
  }

  #dialQueued(): void {
    const nowMs = this.#clock.now();
    for (const dialer of this.#waiting) {
      if (this.#connecting.size >= connectingMax || !this.#rate.take(nowMs)) break;
      this.#waiting.delete(dialer);
      this.#connecting.add(dialer);
      dialer.dial();
    }
    this.#schedule();
  }
}

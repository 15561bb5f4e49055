import type { Clock } from '../../../base/clock.js';
import { Alarm } from '../../../base/time/alarm.js';
import { RateLimit } from '../../../base/time/rate-limit.js';

/** Something that waits for its turn to connect. */
export interface Dialer {
  dial(): void;
}

/** Fewer than the 511 that the system keeps waiting for a server in Node.js. */
const connectingMax = 256;
/** Connections begin in groups of this time. */
const burstMs = 50;

/** Lets devices connect at a rate, and slower if the broker does not keep up. */
export class DialQueue {
  readonly #clock: Clock;
  readonly #rate: RateLimit;
  readonly #alarm: Alarm;
  readonly #waiting = new Set<Dialer>();
  readonly #connecting = new Set<Dialer>();

  constructor(clock: Clock, perSecond: number) {
    this.#clock = clock;
    this.#rate = new RateLimit(perSecond, Math.max(1, (perSecond * burstMs) / 1000));
    this.#alarm = new Alarm(clock, () => this.#proceed());
  }

  /** `dial` is called later, never inside this call. */
  add(dialer: Dialer): void {
    this.#waiting.add(dialer);
    this.#plan();
  }

  /** The dialer is connected, or has failed. */
  release(dialer: Dialer): void {
    if (this.#connecting.delete(dialer)) this.#plan();
  }

  stop(): void {
    this.#waiting.clear();
    this.#alarm.stop();
  }

  #plan(): void {
    if (this.#waiting.size === 0 || this.#connecting.size >= connectingMax) return;
    const nowMs = this.#clock.now();
    this.#alarm.set(nowMs + Math.ceil(this.#rate.waitMs(nowMs, 1)));
  }

  #proceed(): void {
    const nowMs = this.#clock.now();
    for (const dialer of this.#waiting) {
      if (this.#connecting.size >= connectingMax || !this.#rate.take(nowMs)) break;
      this.#waiting.delete(dialer);
      this.#connecting.add(dialer);
      dialer.dial();
    }
    this.#plan();
  }
}

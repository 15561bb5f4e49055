import { BoundedMap } from '../collections/bounded-map.js';

/**
 * A steady rate with a burst: a token bucket that begins full. To refuse what is above the rate, use `take`. To slow it down, use `spend`
 * and wait for `waitMs`. All times are of one clock.
 */
export class RateLimit {
  readonly #perMs: number;
  readonly #burst: number;
  #tokens: number;
  #atMs = -Infinity;

  /** `perSecond` is above 0. With `Infinity` for both, nothing is limited. */
  constructor(perSecond: number, burst: number = perSecond) {
    this.#perMs = perSecond / 1000;
    this.#burst = burst;
    this.#tokens = burst;
  }

  /** The amount that is free now. It is negative after more was spent than was free. */
  available(nowMs: number): number {
    if (nowMs > this.#atMs) {
      this.#tokens = Math.min(this.#burst, this.#tokens + (nowMs - this.#atMs) * this.#perMs);
      this.#atMs = nowMs;
    }
    return this.#tokens;
  }

  /** Counts one thing, or returns false if the rate does not allow it now. */
  take(nowMs: number): boolean {
    if (this.available(nowMs) < 1) return false;
    this.#tokens -= 1;
    return true;
  }

  /** Counts an amount, also if it is not free. */
  spend(amount: number, nowMs: number): void {
    this.#tokens = this.available(nowMs) - amount;
  }

  /** The time until an amount is free. With the amount 0, it is the time until all that was spent is paid for. */
  waitMs(nowMs: number, amount = 0): number {
    const missing = amount - this.available(nowMs);
    return missing > 0 ? missing / this.#perMs : 0;
  }
}

/** Allows a number of things in a period, which begins with the first of them. It suits limits that people read, such as lines a minute. */
export class WindowLimit {
  readonly #most: number;
  readonly #periodMs: number;
  #sinceMs = -Infinity;
  #used = 0;

  constructor(most: number, periodMs: number) {
    this.#most = most;
    this.#periodMs = periodMs;
  }

  hasCapacity(nowMs: number): boolean {
    return this.#used < this.#most || nowMs - this.#sinceMs >= this.#periodMs;
  }

  /** Counts one thing, and says whether it is allowed. */
  take(nowMs: number): boolean {
    if (nowMs - this.#sinceMs >= this.#periodMs) {
      this.#sinceMs = nowMs;
      this.#used = 0;
    }
    this.#used += 1;
    return this.#used <= this.#most;
  }
}

/** Allows each key once in a period. Above `keysMax` the oldest key is forgotten, and may pass too early. */
export class KeyLimit {
  readonly #periodMs: number;
  readonly #passedAtMs: KeyTimes;

  /** `keys` is their most, or a table with a limit of its own. */
  constructor(periodMs: number, keys: number | KeyTimes) {
    this.#periodMs = periodMs;
    this.#passedAtMs = typeof keys === 'number' ? new BoundedMap(keys) : keys;
  }

  /** Says whether the key may pass now. Its period then begins. */
  take(key: string, nowMs: number): boolean {
    if (nowMs - (this.#passedAtMs.get(key) ?? -Infinity) < this.#periodMs) return false;
    this.#passedAtMs.set(key, nowMs);
    return true;
  }
}

/** A time for each key. It may forget keys. */
export type KeyTimes = Pick<BoundedMap<string, number>, 'get' | 'set' | 'delete'>;

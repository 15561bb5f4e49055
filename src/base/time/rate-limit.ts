import { BoundedMap } from '../collections/bounded-map.ts';

/**
 * A token bucket that starts full. To reject what exceeds the rate, use `take`. To throttle instead, use `spend` and
 * then wait for `waitMs`. All times must come from the same clock.
 */
export class RateLimit {
  readonly #perMs: number;
  readonly #burst: number;
  #tokens: number;
  #atMs = -Infinity;

  /** `perSecond` must be above 0. With `Infinity` for both arguments, nothing is limited. */
  constructor(perSecond: number, burst: number = perSecond) {
    this.#perMs = perSecond / 1000;
    this.#burst = burst;
    this.#tokens = burst;
  }

  /** Returns the number of available tokens. It is negative after `spend` has overdrawn the bucket. */
  available(nowMs: number): number {
    if (nowMs > this.#atMs) {
      this.#tokens = Math.min(this.#burst, this.#tokens + (nowMs - this.#atMs) * this.#perMs);
      this.#atMs = nowMs;
    }
    return this.#tokens;
  }

  /** Takes one token, or returns false if none is available. */
  take(nowMs: number): boolean {
    if (this.available(nowMs) < 1) return false;
    this.#tokens -= 1;
    return true;
  }

  /** Takes `amount` tokens, even if that overdraws the bucket. */
  spend(amount: number, nowMs: number): void {
    this.#tokens = this.available(nowMs) - amount;
  }

  /**
   * Returns the time until `amount` tokens are available. With 0, that is the time until the bucket is no longer
   * overdrawn.
   */
  waitMs(nowMs: number, amount = 0): number {
    const missing = amount - this.available(nowMs);
    return missing > 0 ? missing / this.#perMs : 0;
  }
}

/**
 * A fixed-window rate limit, whose window starts with its first event. It suits limits that are shown to people, such
 * as lines per minute.
 */
export class WindowLimit {
  readonly #max: number;
  readonly #periodMs: number;
  #sinceMs = -Infinity;
  #used = 0;

  constructor(max: number, periodMs: number) {
    this.#max = max;
    this.#periodMs = periodMs;
  }

  hasCapacity(nowMs: number): boolean {
    return this.#used < this.#max || nowMs - this.#sinceMs >= this.#periodMs;
  }

  /** Counts one event, and returns whether it is within the limit. */
  take(nowMs: number): boolean {
    if (nowMs - this.#sinceMs >= this.#periodMs) {
      this.#sinceMs = nowMs;
      this.#used = 0;
    }
    this.#used += 1;
    return this.#used <= this.#max;
  }
}

/** Allows each key once per period. When the table is full, the oldest key is evicted, and may then pass too early. */
export class KeyLimit {
  readonly #periodMs: number;
  readonly #passedAtMs: KeyTimes;

  /** `keys` is the maximum number of keys, or a table with its own limit. */
  constructor(periodMs: number, keys: number | KeyTimes) {
    this.#periodMs = periodMs;
    this.#passedAtMs = typeof keys === 'number' ? new BoundedMap(keys) : keys;
  }

  /** Returns whether the key may pass now, and if so starts its period. */
  take(key: string, nowMs: number): boolean {
    if (nowMs - (this.#passedAtMs.get(key) ?? -Infinity) < this.#periodMs) return false;
    this.#passedAtMs.set(key, nowMs);
    return true;
  }
}

/** A table with a time for each key. It may evict keys. */
export type KeyTimes = Pick<BoundedMap<string, number>, 'get' | 'set' | 'delete'>;

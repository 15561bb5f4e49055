import { after, type MonotonicMs } from '../../../base/clock.ts';

/** When a circuit breaker stops calls to an instance, and for how long. */
export interface BreakerOptions {
  /** Length of the period in which failures are counted. */
  readonly windowMs: number;
  /** Calls in a period that are needed to open it. */
  readonly callsMin: number;
  /** Percentage of failed calls that opens it. */
  readonly failurePercent: number;
  /** Time without calls before one call may try again. */
  readonly openMs: number;
}

/** Defaults: the breaker opens when half of at least 20 calls in 10 s fail, which is typical for circuit breakers. */
export const breakerDefaults: BreakerOptions = { windowMs: 10_000, callsMin: 20, failurePercent: 50, openMs: 5000 };

/**
 * `closed`: calls are allowed. `open`: they are not. `trying` (half-open): one call is made, and its result decides.
 */
export type BreakerState = 'closed' | 'open' | 'trying';

/**
 * A circuit breaker, which keeps calls away from an instance that keeps failing. A caller has one for each method of
 * each instance.
 *
 * States: closed -> open (too many failures in a period) -> trying (one call after `openMs`) -> closed or open. If that
 * call gets no result within `openMs`, another one may try.
 */
export class Breaker {
  readonly #options: BreakerOptions;
  #state: BreakerState = 'closed';
  #windowEnd: MonotonicMs | undefined;
  #calls = 0;
  #failures = 0;
  #retryAt: MonotonicMs | undefined;

  constructor(options: BreakerOptions) {
    this.#options = options;
  }

  get state(): BreakerState {
    return this.#state;
  }

  /** Says whether a call may be made now. Changes nothing. */
  allows(now: MonotonicMs): boolean {
    return this.#state === 'closed' || (this.#retryAt !== undefined && now >= this.#retryAt);
  }

  /** Records the start of a call. Unless the breaker is closed, this is the half-open call. */
  begin(now: MonotonicMs): void {
    if (this.#state === 'closed') return;
    this.#state = 'trying';
    this.#retryAt = after(now, this.#options.openMs);
  }

  /** Records the end of a call. `failed` means that the peer caused the failure, not the handler or the caller. */
  end(now: MonotonicMs, failed: boolean): void {
    if (this.#state === 'trying') {
      if (failed) this.#open(now);
      else this.#close();
      return;
    }
    if (this.#state === 'open') return;
    if (this.#windowEnd === undefined || now >= this.#windowEnd) {
      this.#windowEnd = after(now, this.#options.windowMs);
      this.#calls = 0;
      this.#failures = 0;
    }
    this.#calls += 1;
    if (!failed) return;
    this.#failures += 1;
    const failedPercent = (this.#failures / this.#calls) * 100;
    if (this.#calls >= this.#options.callsMin && failedPercent >= this.#options.failurePercent) this.#open(now);
  }

  #open(now: MonotonicMs): void {
    this.#state = 'open';
    this.#retryAt = after(now, this.#options.openMs);
  }

  #close(): void {
    this.#state = 'closed';
    this.#windowEnd = undefined;
    this.#retryAt = undefined;
  }
}

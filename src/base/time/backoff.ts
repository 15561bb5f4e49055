import { drawUnit, type Random } from '../random.ts';

/** Exponential backoff: delays that double after each failure. */
export interface Backoff {
  /** The first delay. */
  readonly backoffMs: number;
  /** The longest delay. */
  readonly backoffMaxMs: number;
}

/** A retry policy: the number of attempts, and the delays between them. */
export interface Retry extends Backoff {
  /** The number of attempts, including the first. */
  readonly attempts: number;
}

/**
 * Returns the delay that follows `retryCount` earlier delays, at most `backoffMaxMs`. With `random`, jitter shortens
 * it by up to half, so that callers that failed together do not retry together. Omit `random` where users are promised
 * exact times.
 */
export function retryDelayMs(backoff: Backoff, retryCount: number, random?: Pick<Random, 'below'>): number {
  // Limit the exponent: otherwise the factor overflows to infinity, and a delay of 0 times that is NaN.
  const fullMs = Math.min(backoff.backoffMaxMs, backoff.backoffMs * 2 ** Math.min(retryCount, 64));
  return random === undefined ? fullMs : fullMs * (0.5 + drawUnit(random) / 2);
}

import { drawUnit, type Random } from '../random.js';

/** Exponential backoff: pauses that double after each failure. */
export interface Backoff {
  /** The first pause. */
  readonly backoffMs: number;
  /** The longest pause. */
  readonly backoffMaxMs: number;
}

/** How often, and after which pauses, work is tried. */
export interface Retry extends Backoff {
  /** The number of tries, the first included. */
  readonly attempts: number;
}

/**
 * The pause that follows `earlierPauses` others. With `random`, it is up to half shorter, so that many who failed together do not come
 * back together. It is never longer than `backoffMaxMs`. Leave `random` out where users are promised the exact times.
 */
export function retryDelayMs(backoff: Backoff, earlierPauses: number, random?: Pick<Random, 'below'>): number {
  // Without the limit the factor becomes infinite, and a pause of 0 times that is not a number.
  const fullMs = Math.min(backoff.backoffMaxMs, backoff.backoffMs * 2 ** Math.min(earlierPauses, 64));
  return random === undefined ? fullMs : fullMs * (0.5 + drawUnit(random) / 2);
}

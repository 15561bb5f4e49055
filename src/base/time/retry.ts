/**
 * The shared retry loop. A failure is classified as `not-executed` (always retried), `unknown` (the work may have run,
 * so it is retried only if idempotent) or `final`. A retry budget is a token bucket for retries after overload errors.
 * While it is empty, those retries wait longer, so that they do not worsen the overload.
 */
import type { Clock } from '../clock.ts';
import { classifyFailure, type FailureClass, isOverload } from '../failures.ts';
import { SeededRandom } from '../random.ts';
import { type Backoff, retryDelayMs } from './backoff.ts';
import { perClock } from './per-clock.ts';
import { RateLimit } from './rate-limit.ts';
import { type Listen, waitFor } from './waiting.ts';

/** Controls the delay between two attempts. */
export interface RetryPace {
  /** Name of the retry budget, which must be a constant. All retries on a node with the same name share one budget. */
  readonly budget: string;
  /** The delay between attempts: a backoff, or a fixed number of milliseconds. Jitter only shortens it. */
  readonly pause: number | Backoff;
  /**
   * Subscribes to an event that ends the delay early, such as a shutdown. The attempt after that event MUST succeed or
   * fail for good, because otherwise the retries would continue without any delay.
   */
  readonly wake?: Listen;
  /** Called for each failure that is retried. The first attempt is 1. If it throws, the retries end with that error. */
  readonly onRetry?: ((error: unknown, attempt: number) => void) | undefined;
}

/** Which failures are retried, and for how long. */
export interface RetryPlan extends RetryPace {
  readonly isIdempotent: boolean;
  /**
   * Latest start of an attempt, in monotonic time. A running attempt is not interrupted. If this is a function, it is
   * called again after each failure.
   */
  readonly untilMs: number | (() => number);
  /** Replaces `classifyFailure`, for a caller that knows more about its errors. */
  readonly classify?: (error: unknown) => FailureClass;
}

/**
 * Rate and burst of a retry budget. A node may have one call in flight to each partition of its keyed state, and the
 * burst is large enough for all of those to time out together.
 */
const [retriesPerSecond, retriesBurst] = [100, 1000];
/** Extra delay of a retry while its budget is empty. */
const emptyBudgetBackoff: Backoff = { backoffMs: 1000, backoffMaxMs: 1000 };

/**
 * A separate generator for jitter, so that retries do not shift other random sequences. Its seed is the microsecond of
 * the first retry, which differs between processes but is reproducible in a simulation.
 */
const jitterRandomOf = perClock((clock) => new SeededRandom(clock.now() * 1000));
const budgetsOf = perClock(() => new Map<string, RateLimit>());

/** Runs `work` until it succeeds. Rejects with the last error if that is not retryable, or if `untilMs` has passed. */
export async function retry<T>(clock: Clock, plan: RetryPlan, work: (attempt: number) => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await work(attempt);
    } catch (error) {
      if (!mayRetry(clock, plan, error)) throw error;
      plan.onRetry?.(error, attempt);
      const pauseMs = Math.min(retryPauseMs(clock, plan, error, attempt), remainingMs(clock, plan));
      await waitFor(clock, pauseMs, (done) => plan.wake?.(done));
    }
  }
}

/**
 * Retries idempotent work after every error, for errors that no caller could handle. Resolves with `undefined` once
 * `isWanted` returns false.
 */
export function retryWhile<T>(
  clock: Clock,
  { isWanted: shouldContinue, ...pace }: RetryPace & { readonly isWanted: () => boolean },
  work: (attempt: number) => Promise<T>,
): Promise<T | undefined> {
  const plan: RetryPlan = { ...pace, isIdempotent: true, untilMs: Infinity, classify: () => 'unknown' };
  return retry<T | undefined>(clock, plan, (attempt) =>
    shouldContinue() ? work(attempt) : Promise.resolve(undefined),
  );
}

/** Whether `retry` would make another attempt after this error. */
export function mayRetry(clock: Clock, plan: RetryPlan, error: unknown): boolean {
  const failure = (plan.classify ?? classifyFailure)(error);
  return (failure === 'not-executed' || (failure === 'unknown' && plan.isIdempotent)) && remainingMs(clock, plan) > 0;
}

/**
 * Returns the delay that `retry` uses, for callers with their own timer or queue. Only an overload error spends budget,
 * and an empty budget only lengthens the delay.
 */
export function retryPauseMs(clock: Clock, { budget, pause }: RetryPace, error: unknown, attempt = 1): number {
  const [random, budgets] = [jitterRandomOf(clock), budgetsOf(clock)];
  const limit = budgets.get(budget) ?? new RateLimit(retriesPerSecond, retriesBurst);
  budgets.set(budget, limit);
  const backoff = typeof pause === 'number' ? { backoffMs: pause, backoffMaxMs: pause } : pause;
  const extraMs = isOverload(error) && !limit.take(clock.now()) ? retryDelayMs(emptyBudgetBackoff, 0, random) : 0;
  return Math.ceil(retryDelayMs(backoff, attempt - 1, random) + extraMs);
}

function remainingMs(clock: Clock, { untilMs }: RetryPlan): number {
  return Math.ceil((typeof untilMs === 'number' ? untilMs : untilMs()) - clock.now());
}

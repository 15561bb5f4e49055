import type { Clock } from '../clock.js';
import { classifyFailure, type FailureClass, isOverload } from '../failures.js';
import { SeededRandom } from '../random.js';
import { type Backoff, retryDelayMs } from './backoff.js';
import { perClock } from './per-clock.js';
import { RateLimit } from './rate-limit.js';
import { type Listen, waitFor } from './waiting.js';

/** What happens between two attempts. */
export interface RetryPace {
  /** A constant name. The retries of a node with the same name share a budget. */
  readonly budget: string;
  /** A number is a pause in milliseconds that does not grow. Jitter only shortens a pause. */
  readonly pause: number | Backoff;
  /** Ends a pause early. The work MUST then end the retries. */
  readonly wake?: Listen;
  /** Gets each failure that is retried. The first attempt is 1. What it throws ends the retries. */
  readonly onRetry?: ((error: unknown, attempt: number) => void) | undefined;
}

/** Which failures are retried, and for how long. */
export interface RetryPlan extends RetryPace {
  readonly isIdempotent: boolean;
  /** The time of the last attempt. It interrupts none. A function is asked after each failure. */
  readonly untilMs: number | (() => number);
  /** For a caller that knows more about its errors than `classifyFailure`. */
  readonly classify?: (error: unknown) => FailureClass;
}

/** The burst covers a timeout of every slot at once. */
const [retriesPerSecond, retriesBurst] = [100, 1000];
const overBudget: Backoff = { backoffMs: 1000, backoffMaxMs: 1000 };

/** The microsecond of the first retry differs between processes and repeats in a simulation. So jitter shifts no other random numbers. */
const randomOf = perClock((clock) => new SeededRandom(clock.now() * 1000));
const budgetsOf = perClock(() => new Map<string, RateLimit>());

/** Runs work until it succeeds. Rejects with the last error if that allows no retry, or the time is over. */
export async function retry<T>(clock: Clock, plan: RetryPlan, work: (attempt: number) => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await work(attempt);
    } catch (error) {
      if (!mayRetry(clock, plan, error)) throw error;
      plan.onRetry?.(error, attempt);
      const pauseMs = Math.min(retryPauseMs(clock, plan, error, attempt), leftMs(clock, plan));
      await waitFor(clock, pauseMs, (done) => plan.wake?.(done));
    }
  }
}

/** For idempotent work whose errors no caller could handle: retries all of them. Resolves with `undefined` when it is no longer wanted. */
export function retryWhile<T>(
  clock: Clock,
  { isWanted, ...pace }: RetryPace & { readonly isWanted: () => boolean },
  work: (attempt: number) => Promise<T>,
): Promise<T | undefined> {
  const plan: RetryPlan = { ...pace, isIdempotent: true, untilMs: Infinity, classify: () => 'unknown' };
  return retry<T | undefined>(clock, plan, (attempt) => (isWanted() ? work(attempt) : Promise.resolve(undefined)));
}

/** Says whether `retry` would go on after this error. */
export function mayRetry(clock: Clock, plan: RetryPlan, error: unknown): boolean {
  const failure = (plan.classify ?? classifyFailure)(error);
  return (failure === 'not-executed' || (failure === 'unknown' && plan.isIdempotent)) && leftMs(clock, plan) > 0;
}

/** The pause of `retry`, also for timers and queues. Only an overload spends budget, and an empty budget only makes the pause longer. */
export function retryPauseMs(clock: Clock, { budget, pause }: RetryPace, error: unknown, attempt = 1): number {
  const [random, budgets] = [randomOf(clock), budgetsOf(clock)];
  const limit = budgets.get(budget) ?? new RateLimit(retriesPerSecond, retriesBurst);
  budgets.set(budget, limit);
  const backoff = typeof pause === 'number' ? { backoffMs: pause, backoffMaxMs: pause } : pause;
  const extraMs = isOverload(error) && !limit.take(clock.now()) ? retryDelayMs(overBudget, 0, random) : 0;
  return Math.ceil(retryDelayMs(backoff, attempt - 1, random) + extraMs);
}

function leftMs(clock: Clock, { untilMs }: RetryPlan): number {
  return Math.ceil((typeof untilMs === 'number' ? untilMs : untilMs()) - clock.now());
}

import { type ErrorCode, mayHaveRun } from '../../../base/errors.ts';
import { isTransient } from '../../../base/failures.ts';
import type { Random } from '../../../base/random.ts';
import { retryDelayMs } from '../../../base/time/backoff.ts';

/** How failed calls are repeated. */
export interface RetryOptions {
  /** Number of attempts, the first included. 1 means no retries. */
  readonly attempts: number;
  /** Delay before the first retry. It doubles with each further one. */
  readonly backoffMs: number;
  /** Longest delay. */
  readonly backoffMaxMs: number;
  /** Maximum retries as a percentage of calls, so that retries cannot make an overload much worse. */
  readonly budgetPercent: number;
  /** Maximum number of retries that can accumulate as unused budget. */
  readonly budgetMax: number;
}

/** Defaults: four attempts within a few hundred milliseconds, and at most 20 % more traffic. */
export const retryDefaults: RetryOptions = {
  attempts: 4,
  backoffMs: 20,
  backoffMaxMs: 1000,
  budgetPercent: 20,
  budgetMax: 64,
};

/**
 * Key of an internal call option that selects the errors which the caller retries itself. They end the call
 * immediately, so that only one layer retries.
 */
export const retriedByCaller: unique symbol = Symbol('retriedByCaller');

/** The part of the options of a call that says which layer retries. */
export interface CallerRetries {
  readonly [retriedByCaller]?: ((error: unknown) => boolean) | undefined;
}

/** The options of a call whose caller retries every transient error. */
export const singleAttempt: CallerRetries = { [retriedByCaller]: isTransient };

/** How one attempt failed. */
export interface AttemptFailure {
  readonly code: ErrorCode;
  /** True when the work certainly did not begin: the call was refused or never sent. */
  readonly notExecuted: boolean;
  readonly idempotent: boolean;
  /** Number of attempts so far, this one included. */
  readonly attempt: number;
  /** True if the attempt was not sent, because no instance could be chosen. */
  readonly hasNoTarget?: boolean;
}

/** The codes for which another attempt may help. */
const retryableCodes: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'not-executed',
  'link-lost',
  'unavailable',
  'overloaded',
]);

/**
 * The codes of a call for which no instance exists: none at all, none that matches the call's filter, or none with a
 * suitable contract. A restart of the only such instance causes them for a while.
 */
const missingInstanceCodes: ReadonlySet<ErrorCode> = new Set<ErrorCode>(['no-responders', 'not-found', 'incompatible']);

/**
 * Decides whether and when a failed attempt is retried. Only calls that certainly did not run, or are idempotent, are
 * retried. Retries draw on a budget that new calls refill. A retry of a call that did not run is free, because that
 * added no load, unless the peer was overloaded.
 *
 * With `waitsForInstance`, a call is also retried while no instance exists. That is for programs that have set the
 * number of attempts. The default attempts are over before a node can restart, and would only delay the error.
 */
export class RetryPolicy {
  readonly #options: RetryOptions;
  readonly #random: Random;
  readonly #waitsForInstance: boolean;
  /** Number of retries that the budget currently allows. May be fractional. */
  #budget: number;

  constructor(options: RetryOptions, random: Random, waitsForInstance = false) {
    this.#waitsForInstance = waitsForInstance;
    this.#options = options;
    this.#random = random;
    this.#budget = options.budgetMax;
  }

  /** Adds a new call's share to the retry budget. */
  refillBudget(): void {
    if (this.#budget < this.#options.budgetMax) this.#budget += this.#options.budgetPercent / 100;
  }

  /** Returns the delay before the next attempt, or `undefined` when there is to be none. */
  decide(failure: AttemptFailure): number | undefined {
    if (failure.attempt >= this.#options.attempts || !this.#isRetryable(failure)) return undefined;
    const isExemptFromBudget = failure.notExecuted && failure.code !== 'overloaded' && !mayHaveRun(failure.code);
    if (!isExemptFromBudget) {
      if (this.#budget < 1) return undefined;
      this.#budget -= 1;
    }
    // Another node may accept what one has rejected, so the first retry has no delay.
    if (failure.code === 'not-executed' && failure.attempt === 1) return 0;
    const { backoffMs, backoffMaxMs } = this.#options;
    return retryDelayMs({ backoffMs, backoffMaxMs }, failure.attempt - 1, this.#random);
  }

  /**
   * For the last failure of a call: true if the call was retried, and ends only because its attempts, budget or time
   * have run out. Any other failure is left to the callers further up.
   */
  hasRunOut(failure: AttemptFailure): boolean {
    return failure.attempt > 1 && this.#isRetryable(failure);
  }

  #isRetryable(failure: AttemptFailure): boolean {
    return (failure.notExecuted || failure.idempotent) && this.#mayPass(failure);
  }

  #mayPass({ code, hasNoTarget }: AttemptFailure): boolean {
    return (
      retryableCodes.has(code) || (this.#waitsForInstance && hasNoTarget === true && missingInstanceCodes.has(code))
    );
  }
}

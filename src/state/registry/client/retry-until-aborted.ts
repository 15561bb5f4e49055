import { onAbort } from '../../../base/abort-listener.ts';
import type { Clock } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import { retry, type RetryPlan } from '../../../base/time/retry.ts';

/** Delay before a failed registry call is retried. */
export const retryMs = 200;

/** Retries an idempotent call during an outage, until the signal is aborted. */
export function retryUntilAborted<T>(clock: Clock, signal: AbortSignal, call: () => Promise<T>): Promise<T> {
  const plan: RetryPlan = {
    // The name of the retry budget that these calls share.
    budget: 'registry',
    pause: retryMs,
    isIdempotent: true,
    // No deadline until the signal is aborted. An abort then ends the retries, and `wake` cuts the current pause short.
    untilMs: () => (signal.aborted ? -Infinity : Infinity),
    wake: (done) => onAbort(signal, done),
  };
  return retry(clock, plan, (attempt) => {
    if (signal.aborted && attempt > 1) throw ClusterError.from(signal.reason, 'cancelled');
    signal.throwIfAborted();
    return call();
  });
}

import type { Counter, Metrics } from '../../io/metrics/api.ts';
import { declareCounter } from '../../io/metrics/declared-metric.ts';

export const jobMetrics = {
  /** The outcome is `done`, `failed`, `retried` or `aborted`. */
  attempts: declareCounter<'job' | 'outcome'>('scalebus_job_attempts_total', 'Attempts that ended on this node'),
};

/** Returns a function that counts an attempt of a job. It caches the series, because finding one is slow. */
export function createAttemptCounter(metrics: Metrics, job: string): (outcome: string) => void {
  const counters = new Map<string, Counter>();
  return (outcome) => {
    if (!counters.has(outcome)) counters.set(outcome, jobMetrics.attempts.in(metrics, { job, outcome }));
    counters.get(outcome)?.add(1);
  };
}

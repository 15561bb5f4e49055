import { declareCounter } from '../../io/metrics/declared-metric.js';

export const jobMetrics = {
  /** The outcome is `done`, `failed`, `retried` or `aborted`. */
  attempts: declareCounter<'job' | 'outcome'>('scalebus_job_attempts_total', 'Attempts that ended on this node'),
};

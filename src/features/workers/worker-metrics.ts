import { declareCounter } from '../../io/metrics/declared-metric.js';

/** The metrics of workers. */
export const workerMetrics = {
  /** The outcome is `done`, `failed`, `lost` (the lease ended), `cancelled` or `returned` (no worker saw it). */
  tasks: declareCounter<'outcome'>('scalebus_worker_tasks_total', 'Tasks of HTTP workers that ended on this node'),
  /** The queue of their worker was full, or it has left and no other member or instance took them. */
  dropped: declareCounter(
    'scalebus_worker_dropped_total',
    'Group events and one-way calls that were never sent to their HTTP worker',
  ),
};

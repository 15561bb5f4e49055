import { declareCounter } from '../../io/metrics/declared-metric.ts';

/** The metrics of workers. */
export const workerMetrics = {
  /**
   * The outcome is `done`, `failed`, `lost` (the lease ended), `cancelled`, `returned` (no worker saw it) or `detached`
   * (the node stopped).
   */
  tasks: declareCounter<'outcome'>('scalebus_worker_tasks_total', 'Tasks of HTTP workers that ended on this node'),
  /** An event or call is dropped if its worker's queue is full, or if the worker has left and no other one takes it. */
  dropped: declareCounter(
    'scalebus_worker_dropped_total',
    'Group events and one-way calls that were never sent to their HTTP worker',
  ),
};

import type { CancelTimer, Clock } from '../base/clock.ts';
import { onGrid } from '../base/time/grid.ts';
import type { Metrics } from '../io/metrics/api.ts';
import { declareGauge } from '../io/metrics/declared-metric.ts';
import { noMetrics } from '../io/metrics/no-metrics.ts';
import type { Lag } from './lag.ts';

const lagMetrics = {
  /**
   * `rule`, `bridge`, `history`, `consumer`, `job`. A node has series for its 100 longest queues, and none for an empty
   * one.
   */
  waiting: declareGauge<'kind' | 'name'>('scalebus_lag_waiting', 'Events that wait at this node, by kind'),
  oldest: declareGauge<'kind' | 'name'>('scalebus_lag_oldest_seconds', 'Age of the oldest event that waits'),
};

const periodMs = 5000;

/**
 * Periodically exports the lags of a node as metrics, until the returned function is called. A lag is the number of
 * events that wait for a rule, bridge or other consumer, and the age of the oldest.
 */
export function exportLagMetrics(metrics: Metrics, clock: Clock, list: () => Promise<readonly Lag[]>): CancelTimer {
  if (metrics === noMetrics) return () => undefined;
  let exported: readonly Lag[] = [];
  let isStopped = false;
  const set = ({ kind, name, waiting, oldestMs }: Lag): void => {
    lagMetrics.waiting.in(metrics, { kind, name }).set(waiting);
    lagMetrics.oldest.in(metrics, { kind, name }).set(oldestMs / 1000);
  };
  const exportLags = (lags: readonly Lag[]): void => {
    const next = isStopped ? [] : lags;
    for (const { kind, name } of exported) {
      if (next.some((lag) => lag.name === name && lag.kind === kind)) continue;
      // Set it to zero first, because some metrics backends cannot delete a series.
      set({ kind, name, waiting: 0, oldestMs: 0 });
      for (const metric of Object.values(lagMetrics)) metrics.forget?.(metric.name, { kind, name });
    }
    exported = next;
    for (const lag of exported) set(lag);
  };
  const cancel = onGrid(clock, periodMs, () => void list().then(exportLags));
  return () => {
    isStopped = true;
    cancel();
    exportLags([]);
  };
}

import type { Counter, Gauge, Metrics } from '../../../io/metrics/api.ts';
import { historyMetrics } from '../history-metrics.ts';

/** The metrics of a history's leader. The gauges are 0 on other nodes. */
export interface StoreMetrics {
  readonly readings: Counter;
  /** Late readings that were dropped, because only the summary of their hour was left. */
  readonly tooLate: Counter;
  readonly writtenBytes: Counter;
  readonly readBytes: Counter;
  readonly failures: Counter;
  readonly storedBytes: Gauge;
  /** Heap size of the data that is not flushed to disk yet. */
  readonly freshBytes: Gauge;
  /** Number of recorded events that the leader has not read yet. */
  readonly behind: Gauge;
}

export function createStoreMetrics(metrics: Metrics, history: string): StoreMetrics {
  const labels = { history };
  return {
    readings: historyMetrics.readings.in(metrics, labels),
    tooLate: historyMetrics.tooLate.in(metrics, labels),
    writtenBytes: historyMetrics.writtenBytes.in(metrics, labels),
    readBytes: historyMetrics.readBytes.in(metrics, labels),
    failures: historyMetrics.failures.in(metrics, labels),
    storedBytes: historyMetrics.storedBytes.in(metrics, labels),
    freshBytes: historyMetrics.freshBytes.in(metrics, labels),
    behind: historyMetrics.behind.in(metrics, labels),
  };
}

/** Returns a factory of per-partition metrics. Each gauge of `whole` shows the sum over the partitions. */
export function shareMetrics(whole: StoreMetrics): () => StoreMetrics {
  const [stored, fresh, behind] = [
    splitGauge(whole.storedBytes),
    splitGauge(whole.freshBytes),
    splitGauge(whole.behind),
  ];
  return () => ({ ...whole, storedBytes: stored(), freshBytes: fresh(), behind: behind() });
}

function splitGauge(gauge: Gauge): () => Gauge {
  const values: number[] = [];
  return () => {
    const index = values.push(0) - 1;
    return {
      set: (value) => {
        values[index] = value;
        gauge.set(values.reduce((sum, one) => sum + one));
      },
    };
  };
}

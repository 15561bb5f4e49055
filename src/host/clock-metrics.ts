import { declareGauge } from '../io/metrics/declared-metric.ts';

/** The metrics of the clock of a node. */
export const clockMetrics = {
  /**
   * It is negative for a clock that is behind, and 0 unless the node has a [warning about its
   * clock](../guarantees.md#wrong-clocks).
   */
  error: declareGauge('scalebus_clock_error_seconds', 'How far the clock of this machine seems to be ahead'),
};

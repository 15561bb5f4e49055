import { declareCounter } from '../io/metrics/declared-metric.ts';

/** The metrics of the trace spans and log lines that a node publishes for live viewers (*followers*). */
export const telemetryMetrics = {
  /** See [their limits](limits.md#traces-and-log-lines). */
  omitted: declareCounter('scalebus_telemetry_omitted_total', 'Spans and log lines that followers did not get'),
};

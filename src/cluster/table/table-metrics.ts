import { declareCounter } from '../../io/metrics/declared-metric.ts';

/** The metrics of shared tables. */
export const tableMetrics = {
  /**
   * `stale` (of an old epoch), `unknown` (table or kind), `gaps` (out of order), `malformed`, `repairs` (requests for
   * rows), `dropped`.
   */
  events: declareCounter<'reason'>(
    'scalebus_table_events_total',
    'Messages and rows of shared tables that were dropped or repaired, by reason',
  ),
};

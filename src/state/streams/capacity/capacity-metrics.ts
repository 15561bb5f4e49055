import { declareCounter } from '../../../io/metrics/declared-metric.ts';

/** The metrics of the indexes of streams. */
export const capacityMetrics = {
  /** The index is `topics`, `expect` or `ids`. See [Many topics or ids](streams.md#many-topics-or-ids). */
  forgotten: declareCounter<'index'>(
    'scalebus_stream_index_forgotten_total',
    'Entries that streams evicted because the heap was too small',
  ),
};

import { declareHistogram } from '../../../io/metrics/declared-metric.ts';

/** The metrics of the node on which a consumer runs. */
export const consumerMetrics = {
  /** Recorded on the node of the handler, also if the handler fails. A `for await` loop is not timed. */
  handlerDuration: declareHistogram<'stream' | 'consumer'>(
    'scalebus_consumer_handler_duration_seconds',
    'Time that the handler of a consumer takes for an event',
    [0.0001, 0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 120],
  ),
};

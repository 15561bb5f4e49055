import { declareCounter } from '../../io/metrics/declared-metric.js';

/** The metrics of files. */
export const fileMetrics = {
  requests: declareCounter<'status'>('scalebus_file_requests_total', 'Requests on the file download port'),
};

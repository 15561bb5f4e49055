import { declareCounter } from '../../io/metrics/declared-metric.js';

export const fileMetrics = {
  requests: declareCounter<'status'>('scalebus_file_requests_total', 'Requests on the file download port'),
};

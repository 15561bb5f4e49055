import { declareCounter } from '../../io/metrics/declared-metric.ts';

export const fileMetrics = {
  requests: declareCounter<'status'>('scalebus_file_requests_total', 'Requests on the file download port'),
};

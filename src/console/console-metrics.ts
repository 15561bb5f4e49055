import { declareCounter, declareGauge } from '../io/metrics/declared-metric.ts';

/** The metrics of the console. */
export const consoleMetrics = {
  requests: declareCounter<'status'>('scalebus_http_requests_total', 'HTTP requests served by the console'),
  sockets: declareGauge('scalebus_http_sockets', 'Connected WebSocket clients'),
  socketDropped: declareCounter('scalebus_http_socket_dropped_total', 'Events that slow WebSocket clients have missed'),
};

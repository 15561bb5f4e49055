import { declareCounter } from '../metrics/declared-metric.ts';

/** The metrics of sockets. */
export const transportMetrics = {
  /** The reason is `full`, `bytes` or `late`. */
  strangersDropped: declareCounter<'port' | 'reason'>(
    'scalebus_strangers_dropped_total',
    'Connections that were closed before their login',
  ),
  /** See [Clients that do not read](limits.md#clients-that-do-not-read). */
  slowClientsClosed: declareCounter(
    'scalebus_slow_clients_closed_total',
    'Clients disconnected because the total of all send buffers was too large',
  ),
  /** The operating system failed to accept them, or they would have used up the last file descriptors. */
  acceptFailed: declareCounter('scalebus_accept_failed_total', 'Connections that could not be accepted'),
  handshakeFailed: declareCounter(
    'scalebus_tls_handshake_failed_total',
    'Incoming connections whose TLS handshake failed or took too long',
  ),
  sendFailed: declareCounter(
    'scalebus_datagram_send_failed_total',
    'Datagrams that the system refused to send, or whose address is not valid',
  ),
};

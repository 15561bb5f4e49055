import { declareCounter, declareGauge } from '../../../io/metrics/declared-metric.js';

/** The metrics of gateways. */
export const gatewayMetrics = {
  /**
   * `published`, `messagesRefused`, `filtersRefused`, `online`, `offline`, `takenOver`, `moved`, `commands`, `commandsAnswered`, `commandsFailed`,
   * `repliesLate`, `repliesUnknown`, `answersFailed`, `questionsAnswered`, `questionsFailed`.
   */
  events: declareCounter<'transport' | 'address' | 'event'>(
    'scalebus_gateway_events_total',
    'What a gateway did, by event',
  ),
  devices: declareGauge<'transport' | 'address'>('scalebus_gateway_devices', 'Devices that are connected to this node'),
  commandsPending: declareGauge<'transport' | 'address'>(
    'scalebus_gateway_commands_pending',
    'Commands that wait for a reply',
  ),
};

/** The metrics of the listeners of gateways and of the broker. */
export const networkMetrics = {
  /**
   * For MQTT: `accepted`, `refused`, `overLimit`, `postponed`, `takenOver`, `malformed`, `tooLarge`, `connectTimeouts`, `keepAliveTimeouts`,
   * `ackTimeouts`, `messagesIn`, `messagesOut`, `messagesRefused`, `outgoingDropped`, `acksUnknown`, `headersDropped`, `retainIgnored`, and at the
   * broker `handshakesFailed`. For other transports: `accepted`, `received`, `sent`, `dropped`, `repeated`, `malformed`, `timedOut`, `notAuthorized`,
   * `overloaded`, `dialsFailed`, `requestsFailed`.
   */
  events: declareCounter<'transport' | 'address' | 'event'>(
    'scalebus_network_events_total',
    'What a listener did, by event',
  ),
  connections: declareGauge<'transport' | 'address'>('scalebus_network_connections', 'Open connections of a listener'),
  clients: declareGauge<'transport' | 'address'>(
    'scalebus_network_clients',
    'Clients that are connected to a listener',
  ),
};

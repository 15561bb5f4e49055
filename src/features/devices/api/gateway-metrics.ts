import type { CounterReading } from '../../../io/metrics/counter-metrics.ts';
import type { GatewayCounters } from '../session/gateway-counters.ts';
import { declareCounter, declareGauge, declareHistogram } from '../../../io/metrics/declared-metric.ts';

/** Histogram buckets in seconds. They range from an immediate acknowledgement to one that waits for a failover. */
export const acknowledgementBuckets: readonly number[] = [
  0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30,
];

/** The metrics of gateways. */
export const gatewayMetrics = {
  /**
   * `published`, `messagesRefused`, `filtersRefused`, `online`, `offline`, `takenOver`, `moved`, `commands`,
   * `commandsAnswered`, `commandsFailed`, `repliesLate`, `repliesUnknown`, `answersFailed`, `questionsAnswered`,
   * `questionsFailed`.
   */
  events: declareCounter<'transport' | 'address' | 'event'>(
    'scalebus_gateway_events_total',
    'Gateway activity, by event',
  ),
  /** Messages that need no acknowledgement do not count. */
  acknowledgementDuration: declareHistogram<'transport'>(
    'scalebus_gateway_acknowledgement_duration_seconds',
    'Time from a decoded report or event of a device until it can be acknowledged or refused',
    acknowledgementBuckets,
  ),
  devices: declareGauge<'transport' | 'address'>('scalebus_gateway_devices', 'Devices that are connected to this node'),
  commandsPending: declareGauge<'transport' | 'address'>(
    'scalebus_gateway_commands_pending',
    'Commands that wait for a reply',
  ),
};

export function toGatewayReadings(
  { devices, commandsPending, ...events }: Readonly<GatewayCounters>,
  labels: { readonly transport: string; readonly address: string },
): readonly CounterReading[] {
  return [
    gatewayMetrics.events.reading(events, labels),
    gatewayMetrics.devices.reading(devices, labels),
    gatewayMetrics.commandsPending.reading(commandsPending, labels),
  ];
}

/** The metrics of the listeners of gateways and of the broker. */
export const networkMetrics = {
  /**
   * For MQTT: `accepted`, `overLimit`, `malformed`, `tooLarge`, `connectTimeouts` and `keepAliveTimeouts`; at the broker
   * also `handshakesFailed`; at an MQTT gateway also `refused`, `postponed`, `takenOver`, `violations`, `ackTimeouts`,
   * `messagesIn`, `messagesOut`, `messagesRefused` and `headersDropped`.
   * For other transports:
   * `accepted`, `received`, `sent`, `dropped`, `repeated`, `malformed`, `timedOut`, `notAuthorized`, `overloaded`,
   * `dialsFailed`, `requestsFailed`.
   */
  events: declareCounter<'transport' | 'address' | 'event'>(
    'scalebus_network_events_total',
    'Listener activity, by event',
  ),
  connections: declareGauge<'transport' | 'address'>('scalebus_network_connections', 'Open connections of a listener'),
  clients: declareGauge<'transport' | 'address'>(
    'scalebus_network_clients',
    'Clients that are connected to a listener',
  ),
};

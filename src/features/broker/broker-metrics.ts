import { declareCounter, declareGauge, declareHistogram } from '../../io/metrics/declared-metric.ts';
import { acknowledgementBuckets } from '../devices/api/gateway-metrics.ts';

/** The metrics of the MQTT broker. */
export const brokerMetrics = {
  /**
   * `connected`, `refused`, `postponed`, `revoked` (disconnected by the deny list, or by a change of the account),
   * `connectsDelayed` (the client connects in a loop), `throttled` (the client was above its rate), `filtersRefused`,
   * `takenOver`, `violations`, `messagesIn`, `messagesOut`, `repeated`, `messagesRefused`, `unconfirmed`,
   * `droppedFull`, `droppedExpired`, `droppedTooLarge`, `droppedNotReading`, `droppedRefused`, `retainRefused`,
   * `sessionsExpired`, `wills`, `willsDropped`, `droppedNotConnected`, `droppedNotAllowed`, `clientsLost`,
   * `storedOnOneNode`, `slotRetries`, `slotTimeouts`, `unreadable`, `evicted` (disconnected by a limit, or by a
   * takeover of its device), `headersDropped`.
   */
  events: declareCounter<'event'>('scalebus_mqtt_events_total', 'MQTT broker activity, by event'),
  /** `allow`, `deny`, `ignore`, `failed`. */
  authorizer: declareCounter<'result'>('scalebus_mqtt_authorizer_total', 'Requests to the authorizer, by result'),
  /** A message whose connection ends before the acknowledgement is not counted. */
  acknowledgementDuration: declareHistogram(
    'scalebus_mqtt_acknowledgement_duration_seconds',
    'Time from a message of a client at QoS 1 or 2 to its PUBACK or PUBREC',
    acknowledgementBuckets,
  ),
  clients: declareGauge('scalebus_mqtt_clients', 'Connected clients of the MQTT broker'),
  loginsWaiting: declareGauge('scalebus_mqtt_logins_waiting', 'Clients that admission control keeps waiting'),
  loginWait: declareGauge('scalebus_mqtt_login_wait_seconds', 'How long the oldest of these clients has waited'),
  sessions: declareGauge('scalebus_mqtt_sessions', 'Sessions that this node owns, including those of offline clients'),
  sessionsAway: declareGauge('scalebus_mqtt_sessions_away', 'Sessions whose client is offline'),
  subscriptions: declareGauge('scalebus_mqtt_subscriptions', 'Subscriptions of all sessions'),
  delayed: declareGauge('scalebus_mqtt_delayed', 'Delayed messages that this node owns'),
  retained: declareGauge('scalebus_mqtt_retained', 'Retained messages that this node owns'),
  retainedBytes: declareGauge('scalebus_mqtt_retained_bytes', 'Bytes of these retained messages'),
};

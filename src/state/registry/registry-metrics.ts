import { declareCounter, declareGauge } from '../../io/metrics/declared-metric.ts';

/** The metrics of the registry. */
export const registryMetrics = {
  /** The [states](registry.md#sessions) are `connecting`, `connected`, `suspended`, `lost` and `reconnected`. */
  state: declareGauge<'state'>(
    'scalebus_registry_state',
    '1 for the current state of the connection to the registry, 0 for the others',
  ),
  /** Only voters have this series and the next ones. */
  leader: declareGauge('scalebus_registry_leader', '1 on the voter that leads'),
  /** `entry`: applied entries of the log. `term`: elections. `malformed`: refused messages. */
  events: declareCounter<'event'>('scalebus_registry_events_total', 'What this voter has seen, by event'),
  keys: declareGauge('scalebus_registry_keys', 'Keys in the registry'),
  bytes: declareGauge('scalebus_registry_bytes', 'Size of all keys and values'),
  sessions: declareGauge('scalebus_registry_sessions', 'Open sessions'),
};

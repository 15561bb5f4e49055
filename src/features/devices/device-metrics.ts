import { declareCounter, declareGauge } from '../../io/metrics/declared-metric.js';

/** The metrics of the device directory and of products. */
export const deviceMetrics = {
  /**
   * For the [state of devices](../guide/device-state.md): `changed`, `node-lost`, `repaired` (a record was wrong or lost), `retried`, `dropped`
   * (above a limit, or a reply without a command), `refused`, `registered`, `kept`, `forgotten`, `wanted-written` (attempts to send [desired
   * values](../guide/wanted-state.md)), `wanted-refused`.
   */
  events: declareCounter<'event'>('scalebus_devices_events_total', 'What the device directory did, by event'),
  wantedWaiting: declareGauge(
    'scalebus_devices_wanted_waiting',
    'Online devices that this node has in memory because they wait for their desired values',
  ),
  unsent: declareGauge(
    'scalebus_devices_unsent',
    'Devices of this node with a state or values that their record lacks yet',
  ),
  /** `invalid`: messages with a wrong value. `unknown`: fields and events that the model lacks. `commandsRefused`: commands. */
  productEvents: declareCounter<'product' | 'event'>(
    'scalebus_product_events_total',
    'What did not fit the model of a product, by event',
  ),
};

import { declareCounter, declareGauge } from '../../io/metrics/declared-metric.ts';

/** The metrics of the device directory and of products. */
export const deviceMetrics = {
  /**
   * For the [state of devices](../guide/device-state.md): `changed`, `node-lost`, `repaired` (a record was wrong or
   * lost), `retried`, `dropped` (above a limit, or a reply without a command), `refused`, `registered`, `kept`,
   * `forgotten`, `wanted-written` (attempts to send [desired values](../guide/wanted-state.md)), `wanted-refused`.
   */
  events: declareCounter<'event'>('scalebus_devices_events_total', 'Device directory activity, by event'),
  wantedWaiting: declareGauge(
    'scalebus_devices_wanted_waiting',
    'Online devices that this node has in memory because they wait for their desired values',
  ),
  unsent: declareGauge(
    'scalebus_devices_unsent',
    'Devices on this node whose state or values are not yet in their record, except values that wait for a checkpoint',
  ),
  /**
   * `invalid`: messages with a wrong value. `unknown`: fields and events that are not in the model. `commandsRefused`
   * and `requestsRefused`: invalid commands and requests.
   */
  productEvents: declareCounter<'product' | 'event'>(
    'scalebus_product_events_total',
    'Mismatches with the product model, by event',
  ),
};

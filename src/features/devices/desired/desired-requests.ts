import type { FeatureHost } from '../../../host/feature.js';
import type { DeviceServices } from '../api/device-services.js';
import { loadDevices } from '../api/directory.js';

/** Serves the requests of devices for their desired values. */
export function extend(host: FeatureHost): Pick<DeviceServices, 'wanted'> {
  return { wanted: async (device) => (await loadDevices(host)).readDesiredForDevice(device) };
}

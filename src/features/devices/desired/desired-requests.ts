import type { FeatureHost } from '../../../host/feature.js';
import type { DeviceServices } from '../api/device-services.js';
import { loadDevices } from '../api/directory.js';

/**
 * Returns the handler for a device's request for its desired values, which are the values that the device should have.
 * The feature loader imports this file lazily.
 */
export function createExtension(host: FeatureHost): Pick<DeviceServices, 'wanted'> {
  return { wanted: async (device) => (await loadDevices(host)).readDesiredForDevice(device) };
}

import type { FeatureHost } from '../../../host/feature.ts';
import type { DeviceServices } from '../api/device-services.ts';
import { loadDevices } from '../api/directory.ts';

/**
 * Returns the handler for a device's request for its desired values, which are the values that the device should have.
 * The feature loader imports this file lazily.
 */
export function createExtension(host: FeatureHost): Pick<DeviceServices, 'wanted'> {
  return { wanted: async (device) => (await loadDevices(host)).readDesiredForDevice(device) };
}

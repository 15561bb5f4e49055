import type { FeatureHost } from '../../../host/feature.js';
import type { DeviceServices } from '../api/device-services.js';
import { loadDevices } from '../api/directory.js';

/** Answers a device that asks for its desired values. */
export function extend(host: FeatureHost): Pick<DeviceServices, 'wanted'> {
  return { wanted: async (device) => (await loadDevices(host)).askWanted(device) };
}

import type { FeatureHost } from '../../host/feature.ts';
import type { ReadDeviceHistory } from '../devices/api.ts';
import { loadBridges } from './load-bridges.ts';

/**
 * Lets `devices.history` read the reports of a device from the database that a bridge writes. The returned function
 * takes the name of that bridge.
 *
 * This is a plug-in for the devices feature, and `feature.ts` registers it. The feature loader imports the module on
 * demand.
 */
export function createExtension(host: FeatureHost): (bridge: string) => ReadDeviceHistory {
  return (bridge) =>
    async function* read(device, range) {
      yield* (await loadBridges(host)).history(bridge, device, range);
    };
}

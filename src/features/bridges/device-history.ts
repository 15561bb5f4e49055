import type { FeatureHost } from '../../host/feature.js';
import type { ReadDeviceHistory } from '../devices/api.js';
import { loadBridges } from './load-bridges.js';

/** Lets `devices.history` read the database that a bridge writes. */
export function extend(host: FeatureHost): (bridge: string) => ReadDeviceHistory {
  return (bridge) =>
    async function* read(device, range) {
      yield* (await loadBridges(host)).history(bridge, device, range);
    };
}

import { findTenant } from '../../base/tenant-names.js';
import type { FeatureHost } from '../../host/feature.js';
import { nodesOf } from '../../host/operations/call-nodes.js';
import type { RecordedHistory } from '../devices/api/recorded-history.js';
import { refToName } from '../devices/api/device-names.js';
import { historyRef } from './load-history.js';
import { nestReadings } from './query/nest-readings.js';
import { historyService } from './wires.js';

/** Lets `devices.history` read the history, and `devices.remove` delete it. */
export function createExtension(host: FeatureHost): RecordedHistory {
  const history = host.api(historyRef);
  return {
    findReader: async (product) => {
      if (nodesOf(host.rpc, historyService).length === 0) return undefined;
      // A history without a list of products records those of its own tenant.
      const isRecorded = (await history.list()).some(
        ({ name, products }) => products?.includes(product) ?? findTenant(name) === findTenant(product),
      );
      if (!isRecorded) return undefined;
      return async function* read(device, { fromMs, toMs }) {
        for await (const point of history.read({ devices: [refToName(device)], from: fromMs, to: toMs })) {
          yield { timeMs: point.timeMs, properties: nestReadings(point.properties) };
        }
      };
    },
    remove: (device) => history.remove(device),
  };
}

import { findTenant } from '../../base/tenant-names.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { nodesOf } from '../../host/operations/call-nodes.ts';
import type { RecordedHistory } from '../devices/api/recorded-history.ts';
import { refToName } from '../devices/api/device-names.ts';
import { historyRef } from './load-history.ts';
import { nestReadings } from './query/nest-readings.ts';
import { historyService } from './wires.ts';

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

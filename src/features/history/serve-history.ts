import { cancelOf } from '../../cluster/rpc/cancel-of.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { hasDirectory } from '../devices/api/device-attributes.ts';
import { loadDevices } from '../devices/api/directory.ts';
import { productsOf } from '../devices/api/node-products.ts';
import type { HistoryStores } from './history-store.ts';
import { HistoryQueries } from './query/history-queries.ts';
import { historyContract } from './wires.ts';

/** Registers the history service on this node, until `stop` is called on the result. */
export function serveHistory(host: FeatureHost, stores: HistoryStores): { stop(): void } {
  const service = new HistoryQueries({
    clock: host.parts.clock,
    stores,
    listDirectory: async (query) => (await loadDevices(host)).list(query),
    changeLatest: async (device, change) => {
      if (hasDirectory(host)) await (await loadDevices(host)).changeLatest(device, change);
    },
    findModel: (product) => productsOf(host).find(product)?.model,
  });
  return host.clusterParts.rpc.register(
    historyContract,
    {
      list: (input) => service.list(input?.tenant),
      query: (input, context) => service.query(input, cancelOf(context)),
      points: (input, context) => service.points(input, cancelOf(context)),
      read: (input, context) => service.read(input, cancelOf(context)),
      entries: (input, context) => service.entries(input, cancelOf(context)),
      write: (input, context) => service.write(input, cancelOf(context)),
      remove: (input, context) => service.remove(input, cancelOf(context)),
      removeRange: (input, context) => service.removeRange(input, cancelOf(context)),
      move: (input, context) => service.move(input, cancelOf(context)),
      compact: (_input, context) => service.compact(cancelOf(context)),
    },
    { id: 'node' },
  );
}

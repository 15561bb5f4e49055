import { cancelOf } from '../../cluster/rpc/cancel-of.js';
import type { FeatureHost } from '../../host/feature.js';
import { hasDirectory } from '../devices/api/device-facts.js';
import { loadDevices } from '../devices/api/directory.js';
import type { HistoryStores } from './history-store.js';
import { HistoryAnswers } from './query/history-answers.js';
import { findOlderNodes, olderNodesToText, watchOlderNodes } from './legacy-nodes.js';
import { historyContract } from './wires.js';

/** Registers the history service on this node, until `stop` is called on the result. */
export function serveHistory(host: FeatureHost, stores: HistoryStores): { stop(): void } {
  const answers = new HistoryAnswers({
    clock: host.parts.clock,
    stores,
    listDirectory: async (query) => (await loadDevices(host)).list(query),
    changeLatest: async (device, change) => {
      if (hasDirectory(host)) await (await loadDevices(host)).changeLatest(device, change);
    },
    findClusterNotes: () => {
      const older = findOlderNodes(host);
      return older.length === 0 ? [] : [olderNodesToText(older)];
    },
  });
  const unwatch = watchOlderNodes(host);
  const registration = host.clusterParts.rpc.register(
    historyContract,
    {
      list: (input) => answers.list(input?.tenant),
      query: (input, context) => answers.query(input, cancelOf(context)),
      points: (input, context) => answers.points(input, cancelOf(context)),
      read: (input, context) => answers.read(input, cancelOf(context)),
      entries: (input, context) => answers.entries(input, cancelOf(context)),
      write: (input, context) => answers.write(input, cancelOf(context)),
      remove: (input, context) => answers.remove(input, cancelOf(context)),
      removeRange: (input, context) => answers.removeRange(input, cancelOf(context)),
      move: (input, context) => answers.move(input, cancelOf(context)),
      compact: (_input, context) => answers.compact(cancelOf(context)),
    },
    { id: 'node' },
  );
  return {
    stop: () => {
      unwatch();
      registration.stop();
    },
  };
}

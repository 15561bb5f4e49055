import { replicationFactorOf } from '../../host/replication-factor.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { endsInTime } from '../../base/time/waiting.ts';
import { historyNotesOf } from '../devices/api/history-notes.ts';
import { stopEdgeUploads } from './databases/collect-edges.ts';
import { replacedBridgesOf } from './databases/replaced-bridges.ts';
import { toEmbeddedSettings } from './embedded/embedded-settings.ts';
import { runPartitions } from './embedded/run-partitions.ts';
import { findNodeDefinition } from './history-definition.ts';
import { retryStart } from './retry-start.ts';
import type { RunningHistories } from './load-history.ts';
import { NodeHistories } from './node-histories.ts';
import type { NodeHistoryOption } from './options.ts';
import type { RunningStore, StoreContext } from './running-store.ts';
import { serveHistory } from './serve-history.ts';

/** The node options that this feature reads. */
export interface HistoryHostOptions {
  readonly history?: NodeHistoryOption;
}

/** Maximum time for which a starting node waits for its history, so that the first reports are recorded. */
const firstStartMs = 3000;

/** Starts the history feature, and the history of the node's `history` option. */
export async function start(host: FeatureHost<HistoryHostOptions>): Promise<RunningHistories> {
  let service: ReturnType<typeof serveHistory> | undefined;
  // Called with whether this node has any history. The query service runs only while it does.
  const onHasHistories = (hasHistories: boolean): void => {
    // A node without a data directory does not serve queries: it cannot have the `history` option, so its results would
    // miss that history.
    if (hasHistories && host.storage !== undefined) service ??= serveHistory(host, histories);
    else {
      service?.stop();
      service = undefined;
    }
  };
  const histories: NodeHistories = new NodeHistories({
    clock: host.parts.clock,
    runStore: (context) => runStore(host, context),
    onPresence: onHasHistories,
  });
  // Let other features find out which products have a history. They pass the commands and alarms of those products'
  // devices to the history, which records them.
  historyNotesOf(host).switchOn((product) => histories.find(product) !== undefined);
  const definition = findNodeDefinition(host.options.history);
  const starting = definition && retryStart(host, () => histories.run(definition));
  // With several replicas, do not wait for the first attempt. It needs the registry and other nodes, which are available
  // only after this node has started.
  if (starting && replicationFactorOf(host) === undefined) {
    await endsInTime(host.parts.clock, firstStartMs, starting.firstTry);
  }
  return {
    histories,
    stop: async () => {
      await starting?.stop();
      service?.stop();
      await histories.stopAll();
    },
  };
}

/** Starts the store of a history on this node. Nothing stays open if it fails. */
async function runStore(host: FeatureHost, context: StoreContext): Promise<RunningStore> {
  if (context.database !== undefined) {
    return (await import('./databases/run-database-store.ts')).runDatabaseStore(host, context);
  }
  // The history uses the embedded storage, but its previous definition may have named an external database. In that
  // case, stop collecting the data of edges (nodes at remote sites) for that database.
  await stopEdgeUploads(host, context.name);
  const running = await runPartitions(host, toEmbeddedSettings(host, context), context.settings.partitions ?? 1);
  // A bridge is what forwards reports to an external database. That of the previous definition was left running until
  // the embedded storage had started, so that no report was missed. Stop it now. `true` means that it is deleted, so
  // the acknowledgements of reports no longer wait for it.
  const replacedBridges = replacedBridgesOf(host);
  await replacedBridges.get(context.name)?.stop(true);
  replacedBridges.delete(context.name);
  return running;
}

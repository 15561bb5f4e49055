import { copiesOf } from '../../host/copies.js';
import type { FeatureHost } from '../../host/feature.js';
import { endsInTime } from '../../base/time/waiting.js';
import { historyNotesOf } from '../devices/api/history-notes.js';
import { stopCollectingEdges } from './databases/collect-edges.js';
import { leftBridgesOf } from './databases/left-bridges.js';
import { toEmbeddedSettings } from './embedded/embedded-settings.js';
import { runPartitions } from './embedded/run-partitions.js';
import { findNodeDefinition } from './history-definition.js';
import { keepTrying } from './keep-trying.js';
import type { RunningHistories } from './load-history.js';
import { NodeHistories } from './node-histories.js';
import type { NodeHistoryOption } from './options.js';
import type { RunningStore, StoreContext } from './running-store.js';
import { serveHistory } from './serve-history.js';

/** The options of a node that the feature reads. */
export interface HistoryHostOptions {
  readonly history?: NodeHistoryOption;
}

/** The start of a node waits this long for its history, so that the first reports are recorded. */
const firstStartMs = 3000;

/** Lets a node run histories, and starts that of its option. */
export async function start(host: FeatureHost<HistoryHostOptions>): Promise<RunningHistories> {
  let service: ReturnType<typeof serveHistory> | undefined;
  const onPresence = (isPresent: boolean): void => {
    // A node without a folder cannot have the option `history`, so it would answer without that history.
    if (isPresent && host.storage !== undefined) service ??= serveHistory(host, histories);
    else {
      service?.stop();
      service = undefined;
    }
  };
  const histories: NodeHistories = new NodeHistories({ runStore: (context) => runStore(host, context), onPresence });
  historyNotesOf(host).switchOn((product) => histories.find(product) !== undefined);
  const definition = findNodeDefinition(host.options.history);
  const starting = definition && keepTrying(host, () => histories.run(definition));
  // Replicas need the registry and other nodes, which come only after this node has started.
  if (starting && copiesOf(host) === undefined) await endsInTime(host.parts.clock, firstStartMs, starting.firstTry);
  return {
    histories,
    stop: async () => {
      await starting?.stop();
      service?.stop();
      await histories.stopAll();
    },
  };
}

/** Starts the store of a history on this node. After an error nothing stays open. */
async function runStore(host: FeatureHost, context: StoreContext): Promise<RunningStore> {
  if (context.database !== undefined) {
    return (await import('./databases/run-database-store.js')).runDatabaseStore(host, context);
  }
  await stopCollectingEdges(host, context.name);
  const running = await runPartitions(host, toEmbeddedSettings(host, context), context.settings.partitions ?? 1);
  const left = leftBridgesOf(host);
  await left.get(context.name)?.stop(true);
  left.delete(context.name);
  return running;
}

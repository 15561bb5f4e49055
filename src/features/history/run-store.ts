import type { FeatureHost } from '../../host/feature.js';
import { stopCollectingEdges } from './databases/collect-edges.js';
import { leftBridgesOf } from './databases/left-bridges.js';
import { toEmbeddedSettings } from './embedded/embedded-settings.js';
import { runPartitions } from './embedded/run-partitions.js';
import type { RunningStore, StoreContext } from './running-store.js';

/** Starts the store of a history on this node. After an error nothing stays open. */
export async function runStore(host: FeatureHost, context: StoreContext): Promise<RunningStore> {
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

import { ClusterError } from '../../../base/errors.js';
import { findTenant } from '../../../base/tenant-names.js';
import type { FeatureHost } from '../../../host/feature.js';
import { streams } from '../../../state/streams/feature.js';
import type { HistoryStore } from '../history-store.js';
import type { RunningStore } from '../running-store.js';
import type { EmbeddedSettings } from './embedded-settings.js';
import { PartitionedStore } from './partitioned-store.js';
import { checkPartitionCount, findDevicePartition } from './partitions.js';
import { runEmbeddedStore, type RunningEmbeddedStore } from './run-embedded-store.js';
import { createStoreMetrics, shareMetrics } from './store-metrics.js';

/** An embedded history with all its partitions. */
export interface RunningPartitions extends RunningStore {
  readonly store: Required<HistoryStore>;
}

/**
 * Runs an embedded store for each partition. Throws `invalid-options` if the history is stored with a different number
 * of partitions.
 */
export async function runPartitions(
  host: FeatureHost,
  settings: EmbeddedSettings,
  count: number,
): Promise<RunningPartitions> {
  const { name, take } = settings;
  checkPartitionCount((await host.use(streams)).streams, name, count);
  if (count === 1) return runEmbeddedStore(host, settings);
  const tenant = findTenant(name);
  const indexOf = (device: string): number => findDevicePartition(tenant, device, count);
  const createMetrics = shareMetrics(createStoreMetrics(host.environment.metrics, name));
  const partitions: RunningEmbeddedStore[] = [];
  const stop: RunningStore['stop'] = async (reason) => {
    // The inboxes share one definition, so only the first partition may change it.
    await Promise.all(partitions.map((one, index) => one.stop(index === 0 ? reason : 'replaced')));
  };
  const partitionAt = (index: number): RunningEmbeddedStore => {
    const partition = partitions[index];
    if (partition === undefined) throw new ClusterError('unavailable', `history ${name} still starts`);
    return partition;
  };
  try {
    for (let index = 0; index < count; index += 1) {
      // Every inbox collects all records of an edge, so each partition must filter for its own devices.
      const hasDevice = (device: string): boolean => indexOf(device) === index;
      // `take` converts an event to the rows to store.
      const partitionSettings: EmbeddedSettings = {
        ...settings,
        take: (event, times) => take(event, times, hasDevice),
      };
      partitions.push(
        await runEmbeddedStore(host, partitionSettings, { index, count, metrics: createMetrics(), partitionAt }),
      );
    }
  } catch (error) {
    await stop('replaced');
    throw error;
  }
  return {
    store: new PartitionedStore(
      partitions.map(({ store }) => store),
      indexOf,
    ),
    // Describes the first problem of any partition.
    trouble: () => partitions.map((one) => one.trouble()).find((errorMessage) => errorMessage !== undefined),
    stop,
  };
}

import { ClusterError } from '../../../base/errors.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { streams } from '../../../state/streams/feature.ts';
import type { HistoryStore } from '../history-store.ts';
import type { RunningStore } from '../running-store.ts';
import type { EmbeddedSettings } from './embedded-settings.ts';
import { PartitionedStore } from './partitioned-store.ts';
import { checkPartitionCount, findDevicePartition } from './partitions.ts';
import { runEmbeddedStore, type RunningEmbeddedStore } from './run-embedded-store.ts';
import { createStoreMetrics, shareMetrics } from './store-metrics.ts';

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
  const { name, eventToRows: take } = settings;
  checkPartitionCount((await host.use(streams)).streams, name, count);
  if (count === 1) return runEmbeddedStore(host, settings);
  const tenant = findTenant(name);
  const indexOf = (device: string): number => findDevicePartition(tenant, device, count);
  const createMetrics = shareMetrics(createStoreMetrics(host.environment.metrics, name));
  const partitions: RunningEmbeddedStore[] = [];
  const stop: RunningStore['stop'] = async (reason) => {
    // Stopping with the reason `removed` changes the stream definition that all inboxes share, so only the first
    // partition gets the real reason. `replaced` leaves the definition alone.
    await Promise.all(partitions.map((one, index) => one.stop(index === 0 ? reason : 'replaced')));
  };
  const partitionAt = (index: number): RunningEmbeddedStore => {
    const partition = partitions[index];
    if (partition === undefined) throw new ClusterError('unavailable', `history ${name} still starts`);
    return partition;
  };
  try {
    for (let index = 0; index < count; index += 1) {
      // Local events are routed to the right partition, but each partition's inbox receives all records of an edge. So
      // a partition must skip the devices that are not its own.
      const hasDevice = (device: string): boolean => indexOf(device) === index;
      const partitionSettings: EmbeddedSettings = {
        ...settings,
        eventToRows: (event, times) => take(event, times, hasDevice),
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

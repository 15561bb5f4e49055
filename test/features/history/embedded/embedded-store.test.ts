import {
  neverCancelled,
  runSimHistory,
  runSimPartitions,
  smallSizes,
} from '../../../testing/scenarios/history/sim-history.ts';
import { findStoreSizes } from '../../../../src/features/history/embedded/store-sizes.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { describeHistoryStore } from '../store-contract.ts';

describeHistoryStore('@slow the embedded store', async (check) => {
  const cluster = new SimCluster(1, ['a']);
  const node = await cluster.settle(cluster.start('a', { data: '/data' }));
  const { store } = await cluster.settle(runSimHistory(node, { sizes: findStoreSizes() }));
  const publish = async (topic: string, value: unknown): Promise<void> => void node.bus.publish(topic, value);
  await cluster.settle(
    check({ store, publish, nowMs: () => node.parts.clock.wallMs(), compact: () => store.compact(neverCancelled) }),
  );
});

describeHistoryStore('@slow the embedded store with small pages, asked on another node,', async (check) => {
  const cluster = new SimCluster(1, ['a', 'b']);
  const node = await cluster.settle(cluster.start('a', { data: '/data' }));
  await cluster.settle(runSimHistory(node, { sizes: smallSizes }));
  const { store } = await cluster.settle(runSimHistory(await cluster.settle(cluster.start('b'))));
  const publish = async (topic: string, value: unknown): Promise<void> => void node.bus.publish(topic, value);
  await cluster.settle(
    check({ store, publish, nowMs: () => node.parts.clock.wallMs(), compact: () => store.compact(neverCancelled) }),
    600_000,
  );
});

describeHistoryStore('@slow the embedded store with four partitions', async (check) => {
  const cluster = new SimCluster(1, ['a']);
  const node = await cluster.settle(cluster.start('a', { data: '/data' }));
  const { store } = await cluster.settle(runSimPartitions(node, 4, { sizes: findStoreSizes() }));
  const publish = async (topic: string, value: unknown): Promise<void> => void node.bus.publish(topic, value);
  await cluster.settle(
    check({ store, publish, nowMs: () => node.parts.clock.wallMs(), compact: () => store.compact(neverCancelled) }),
    600_000,
  );
});

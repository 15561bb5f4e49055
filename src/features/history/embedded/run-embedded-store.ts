import { outsideCalls } from '../../../cluster/rpc/call-scope.ts';
import { must } from '../../../base/assert.ts';
import { endsInTime } from '../../../base/time/waiting.ts';
import { healthOf } from '../../../host/node-health.ts';
import { type Absence, dataOwnersOf } from '../../../host/data-owners.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { lagsOf } from '../../../host/lags.ts';
import { findLogLag } from '../../../state/streams/api/engine.ts';
import { streams as streamsFeature } from '../../../state/streams/feature.ts';
import type { EmbeddedSettings } from './embedded-settings.ts';
import { EmbeddedStore } from './embedded-store.ts';
import { HistoryStreams } from './history-streams.ts';
import { leaderContract, leaderHandlers } from './leader-contract.ts';
import type { LeaderParts } from './leader-parts.ts';
import { LeaderSupervisor } from './leader-supervisor.ts';
import type { HistoryPartition } from './partitions.ts';
import { readHeadrooms } from './read-headrooms.ts';
import { createStoreMetrics } from './store-metrics.ts';
import { findStoreSizes, fitToInbox, toPartitionSizes } from './store-sizes.ts';
import { watchInbox } from './watch-inbox.ts';

/** An embedded history, or one partition of it, that is running on this node. */
export interface RunningEmbeddedStore {
  readonly store: EmbeddedStore;
  readonly streams: HistoryStreams;
  /** Describes why the leader on this node is not running, if it has failed. */
  trouble(): string | undefined;
  /** Stops the store, and keeps its data. With the reason `removed`, the inbox also stops recording. */
  stop(reason: 'removed' | 'replaced' | 'node-stops'): Promise<void>;
}

/** Additional dependencies of a store that is a partition. */
interface PartitionParts extends HistoryPartition, Pick<LeaderParts, 'metrics' | 'partitionAt'> {}

/**
 * Starts an embedded history, or one partition of it, on this node. It defines the inbox, the stream that records
 * incoming reports. It also runs the history's leader, which compacts them and serves queries, whenever `chooseLeader`
 * picks this node. That is normally the leader of the inbox.
 */
export function runEmbeddedStore(
  host: FeatureHost,
  settings: EmbeddedSettings,
  partition?: PartitionParts,
): Promise<RunningEmbeddedStore> {
  return outsideCalls(() => start(host, settings, partition));
}

const markEndTimeoutMs = 2000;

async function start(
  host: FeatureHost,
  settings: EmbeddedSettings,
  partition?: PartitionParts,
): Promise<RunningEmbeddedStore> {
  const { topics, sources = [], keepMs, keepSummariesMs, inboxBytesMax, eventToRows: take } = settings;
  const { clock, logger, metrics, readHeap } = host.environment;
  const { rpc } = host.clusterParts;
  const streamsRuntime = await host.use(streamsFeature);
  const streams = new HistoryStreams(streamsRuntime.streams, settings.name, partition);
  const [instanceId, partitionCount] = [streams.id, partition?.count ?? 1];
  await streams.defineInbox(topics, sources, inboxBytesMax);
  const sizes = settings.sizes ?? findStoreSizes(readHeap?.().limitBytes);
  const client = rpc.client(leaderContract);
  // An absence is a period in which the resource that defines the history did not exist.
  const listAbsences = (): readonly Absence[] =>
    dataOwnersOf(host).resources?.listAbsences(`history/${settings.name}`) ?? [];
  const supervisor = new LeaderSupervisor({
    listAbsences,
    streams,
    keepMs,
    keepSummariesMs,
    findRetentionWithGrace: settings.findRetentionWithGrace,
    eventToRows: take,
    readFreeSpace: () => readHeadrooms(host, streams, client),
    partitionAt: (index) => must(partition, 'a partition').partitionAt(index),
    sizes: toPartitionSizes(fitToInbox(sizes, inboxBytesMax), partitionCount),
    clock,
    logger,
    health: healthOf(host),
    metrics: partition?.metrics ?? createStoreMetrics(metrics, instanceId),
  });
  const handlers = leaderHandlers(supervisor, async () => host.storage?.readHeadroom?.());
  const registration = rpc.register(leaderContract, handlers, { id: instanceId });
  // `home` is the leader of a stream.
  const findLeader = (): string =>
    chooseLeader(host, instanceId, streamsRuntime.directory.find(streams.nameOf('inbox'))?.home);
  let isStopped = false;
  const updateLeadership = (): void => supervisor.setChosen(!isStopped && findLeader() === host.name);
  // Detach from any current RPC call, because the leader outlives the call that triggered the change.
  const updateLeadershipDetached = (): void => void outsideCalls(async () => updateLeadership());
  const unlisten = streamsRuntime.streams.listen(updateLeadershipDetached);
  const watching = rpc.instances$(leaderContract).subscribe(updateLeadershipDetached);
  updateLeadership();
  const unwatch = watchInbox(streams, Math.floor(inboxBytesMax / partitionCount), clock, healthOf(host));
  const removeLagReport = lagsOf(host).add(() => {
    const log = streamsRuntime.streams.local?.findLog(streams.nameOf('inbox'));
    if (log === undefined || findLeader() !== host.name) return [];
    return [{ kind: 'history', name: instanceId, ...findLogLag(log, supervisor.leader?.position ?? log.first, clock) }];
  });
  return {
    store: new EmbeddedStore({ self: host.name, streams, supervisor, client, findLeader, clock, logger }),
    streams,
    trouble: () => supervisor.trouble,
    stop: async (reason) => {
      isStopped = true;
      unlisten();
      unwatch();
      removeLagReport();
      watching.unsubscribe();
      registration.stop();
      updateLeadership();
      if (reason !== 'node-stops') supervisor.retire();
      if (reason !== 'removed') return;
      // An absence without an end means that the resource is deleted now. Mark in the inbox when recording ended.
      if (listAbsences().at(-1)?.toMs === Infinity) await endsInTime(clock, markEndTimeoutMs, streams.markEnd());
      // An inbox without topics records nothing.
      await streams.defineInbox([], []);
    },
  };
}

/**
 * Returns the node that should lead the history. That is the leader of the inbox, if it serves this history. It may
 * not, because it was started without the `history` option. In that case all nodes agree on the first node by name
 * that does.
 */
function chooseLeader(host: FeatureHost, name: string, inboxLeader: string | undefined): string {
  const nodes = host.clusterParts.rpc.instances(leaderContract).flatMap(({ node, id }) => (id === name ? [node] : []));
  return nodes.find((node) => node === inboxLeader) ?? nodes.toSorted()[0] ?? host.name;
}

/**
 * The entry point of the streams feature. The node calls `start`, which wires together the local streams, the directory
 * of their leaders, replication and the scheduler of `publishAt`.
 */

import { assert } from '../../base/assert.ts';
import { healthOf } from '../../host/node-health.ts';
import { replicationFactorOf, replicationOptionOf } from '../../host/replication-factor.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { lagsOf } from '../../host/lags.ts';
import { findStoringMembers } from '../../host/member-traits.ts';
import { countNamedNodes } from '../../host/named-nodes.ts';
import { streamMethodsFor040 } from '../../host/upgrade-from-0.4.ts';
import type { LaneCodec } from '../../io/codec/api.ts';
import { canGenerate } from '../../io/codec/generate.ts';
import { LayoutDecoder } from '../../io/codec/layout-decoder.ts';
import { createMsgpackCodec } from '../../io/codec/msgpack-codec.ts';
import type { Logs } from '../../io/storage/log.ts';
import { createExemptTable } from '../../io/storage/state/exempt-table.ts';
import { degradedNodesOf } from '../placement/api/degraded-nodes.ts';
import { hasStoredRole, watchRole } from '../placement/api/stored-roles.ts';
import { placement } from '../placement/feature.ts';
import { registry } from '../registry/feature.ts';
import { nodeSinksOf } from '../sinks/api/node-sinks-of.ts';
import { bytesToHex } from '../../io/storage/machine/log-id.ts';
import { type StreamsExtension, streamsExtension } from './api/extension.ts';
import { ReplicatedScheduler, schedulerRole } from './replicated-scheduler.ts';
import { areReplicasLost, findListedNode } from './replication/strict-entry.ts';
import type { ServiceHandlers } from '../../cluster/rpc/service-types.ts';
import type { Streams } from './api.ts';
import { createDefineAtStart } from './define-at-start.ts';
import { measureFiles } from './explain-unavailable.ts';
import { ForeignSinks } from './foreign-sinks.ts';
import { findDefaultReplicationFactor } from './replication-settings.ts';
import { LocalStreams } from './local-streams.ts';
import { NodeStreams, type NodeStreamsParts } from './node-streams.ts';
import { RetryingTable } from './retrying-table.ts';
import { RemoteStreams } from './remote-streams.ts';
import { startReplication } from './start-replication.ts';
import { streamContract, type StreamMethods } from './stream-contract.ts';
import { StreamDirectory } from './stream-directory.ts';
import type { StreamHost } from './stream-host.ts';
import { findFillingStreams, findWaitingDeadLetters } from './filling-streams.ts';
import { findStreamLags } from './stream-lags.ts';
import { streamHandlers } from './stream-service.ts';
import { StreamOwners } from './stream-owners.ts';
import { dataOwnersOf } from '../../host/data-owners.ts';

/** The options of the node that streams read. */
export type StreamsHostOptions = Parameters<typeof createMsgpackCodec>[0] & { readonly codeGeneration: boolean };

/** The streams of a running node. */
export interface RunningStreams {
  readonly streams: NodeStreams;
  readonly directory: Pick<StreamDirectory, 'names' | 'find' | 'dataNodes'>;
  /** `Streams.define` for a program, which waits for nodes that start later. */
  defineAtStart: Streams['define'];
  stop(): Promise<void>;
}

/**
 * Opens the streams that are stored on this node, and serves them to other nodes. A node without a data directory only
 * uses the streams of other nodes.
 */
export async function start(host: FeatureHost<StreamsHostOptions>): Promise<RunningStreams> {
  const { name: self, environment, storage } = host;
  const { bus, rpc, membership, streamTable } = host.clusterParts;
  // Another feature supplies the code that copies records between streams: from an edge cluster to its hub, and from
  // the `sources` of a stream into that stream.
  const [createExtension] = await host.loadExtensions(streamsExtension);
  assert(createExtension !== undefined, 'a feature that carries records between clusters');
  const extension = createExtension(() => streams);
  const codec = createMsgpackCodec(host.options, host.environment.logger);
  const { clock, logger, secrets } = environment;
  // Persists the last known leader of each stream, so that a stream whose leader is offline is not created again.
  const lastKnownLeaders = storage && new RetryingTable(createExemptTable(storage.state, 'stream homes'), clock);
  const directory = new StreamDirectory(self, streamTable, lastKnownLeaders);
  const owners = new StreamOwners(dataOwnersOf(host), clock);
  const logs = storage && openLogs(storage, owners);
  let isStarting = true;
  const scheduler = await startScheduler(host, codec);
  const streams = createStreams(host, {
    codec,
    directory,
    extension,
    logs,
    owners,
    scheduler,
    isStarting: () => isStarting,
  });
  const { local } = streams;
  // Register the service before opening the logs, which takes time.
  if (local !== undefined) serveStreams(host, streams, local);
  await streams.start();
  const shared = { self, directory, clock, logger, secrets, bus, rpc, membership, registry: host.api(registry) };
  const replicated =
    local === undefined || storage === undefined || logs === undefined
      ? undefined
      : await startReplication({
          ...shared,
          concerns: healthOf(host),
          degraded: degradedNodesOf(host),
          replicationOption: replicationOptionOf(host),
          zoneOf: host.clusterParts.zoneOf,
          storingMembers: () => findStoringMembers(host.clusterParts),
          namedNodeCount: () => countNamedNodes(host.options, host.address),
          local,
          logs,
          store: storage.state,
          readHeadroom: storage.readHeadroom,
        });
  await local?.findLostDefinitions();
  isStarting = false;
  extension.start(codec);
  const sinks = storage && nodeSinksOf(host);
  const foreignSinks = sinks && new ForeignSinks(directory, sinks, environment, (name) => streams.forgetRemoved(name));
  const removeLagSource = local && lagsOf(host).add(() => findStreamLags(local, clock));
  const removeFillCheck =
    local && healthOf(host).addCheck(() => [...findFillingStreams(local), ...findWaitingDeadLetters(local)], 'backlog');
  const stop = async (): Promise<void> => {
    removeLagSource?.();
    removeFillCheck?.();
    foreignSinks?.stop();
    scheduler?.stop();
    extension.stop();
    try {
      await replicated?.stop(host.drainMs);
    } finally {
      await streams.stop().finally(() => lastKnownLeaders?.stop());
    }
  };
  return { streams, directory, defineAtStart: createDefineAtStart(host, streams), stop };
}

function serveStreams(host: FeatureHost, streams: NodeStreams, local: LocalStreams): void {
  const handlers: ServiceHandlers<StreamMethods> = {
    ...streamHandlers(local, nodeSinksOf(host)),
    ...streamMethodsFor040(() => streams.whenKnownToPeers()),
    measureFiles: (query) => measureFiles(host, query.streams),
  };
  host.clusterParts.rpc.register(streamContract, handlers, { id: 'node' });
}

function openLogs({ logs, state }: NonNullable<FeatureHost['storage']>, owners: StreamOwners): Logs {
  // A part of the disk is reserved, and ordinary writes may not use it. Let a stream whose retention was just lowered
  // use it: on a full disk, the stream must store its new definition before it can delete records.
  state.usesReserve = owners.usesReserve;
  return owners.wrap(logs);
}

/**
 * Starts the replicated scheduler for `publishAt`, or returns `undefined` with one replica. The scheduler stores its
 * events through placement, which replicates records in namespaces called roles. A node joins the scheduler's role
 * (`schedulerRole`) only once the cluster has had a scheduled event.
 */
async function startScheduler(host: FeatureHost, codec: LaneCodec): Promise<ReplicatedScheduler | undefined> {
  const { name: self, environment, storage, stopRequested } = host;
  const { clock, logger, secrets } = environment;
  if (storage === undefined || replicationFactorOf(host) === undefined) return undefined;
  const instanceId = bytesToHex(secrets.randomBytes(8), 0, 8);
  const running = await host.use(placement);
  const scheduler = new ReplicatedScheduler({
    self,
    instanceId,
    clock,
    logger,
    codec,
    sinks: nodeSinksOf(host),
    placement: running.placement,
  });
  const join = (): void => (stopRequested.cancelled ? undefined : scheduler.join());
  if (hasStoredRole(storage.state, schedulerRole)) join();
  // Join when a row for the role appears in the placement table, which means that another node has joined it. Wait
  // until the end of this turn of the event loop, so that placement has processed that row first.
  stopRequested.listen(watchRole(host.clusterParts.placementTable, schedulerRole, () => clock.afterTurn(join)));
  return scheduler;
}

interface StreamParts {
  readonly owners: StreamOwners;
  readonly scheduler: ReplicatedScheduler | undefined;
  readonly codec: LaneCodec;
  readonly directory: StreamDirectory;
  readonly extension: StreamsExtension;
  readonly logs: Logs | undefined;
  readonly isStarting: () => boolean;
}

/** Creates the functions with which streams learn about other nodes: which serve streams, and how to reach them. */
function createClusterQueries(
  host: FeatureHost<StreamsHostOptions>,
): Pick<
  NodeStreamsParts,
  'isUnresponsive' | 'areReplicasLost' | 'findListedNode' | 'findHost' | 'listStreamNodes' | 'hasStartingPeer'
> {
  const { clusterParts } = host;
  const { rpc, links } = clusterParts;
  const client = rpc.client(streamContract);
  const hosts = new Map<string, StreamHost>();
  const findHost = (node: string): StreamHost | undefined => {
    if (links.findLink(node) === undefined) return undefined;
    const remote = hosts.get(node) ?? new RemoteStreams(client, node);
    hosts.set(node, remote);
    return remote;
  };
  const listServingNodes = (): readonly string[] => rpc.instances(streamContract.name).map(({ node }) => node);
  return {
    findHost,
    listStreamNodes: listServingNodes,
    isUnresponsive: (node) =>
      links.watch.measureUnresponsiveMs(node) > 0 || degradedNodesOf(host).isHandoverOverdue(node),
    areReplicasLost: (stream) => areReplicasLost(host.api(registry), stream),
    findListedNode: async (stream) =>
      host.api(registry).isPresent ? findListedNode(host.api(registry), stream) : undefined,
    // True while a member that may store streams has no link to this node, or does not serve streams yet.
    hasStartingPeer: () =>
      findStoringMembers(clusterParts).some(
        (node) => findHost(node) === undefined || !listServingNodes().includes(node),
      ),
  };
}

function createStreams(
  host: FeatureHost<StreamsHostOptions>,
  { codec, directory, extension, logs, owners, scheduler, isStarting }: StreamParts,
): NodeStreams {
  const { name: self, clusterParts, options, environment, storage } = host;
  const { bus, contexts } = clusterParts;
  const { clock, logger, metrics } = environment;
  // Both are set only at an edge: its name, and a function that protects the records that the hub may still need.
  const { edge, hold: protectUnsentRecords } = extension;
  const defaultReplicas = () =>
    findDefaultReplicationFactor(storage && { copies: replicationFactorOf(host) }, directory.dataNodes());
  const shared = {
    self,
    edge,
    directory,
    codec,
    clock,
    logger,
    bus,
    versionMismatches: bus.versionMismatches,
    concerns: healthOf(host),
    defaultReplicationFactor: defaultReplicas,
    owners,
  };
  const findLeader = (stream: string): StreamHost | undefined => {
    return directory.find(stream) === undefined ? undefined : streams.hostOf(stream);
  };
  const local =
    storage === undefined || logs === undefined
      ? undefined
      : new LocalStreams({
          ...shared,
          ...(protectUnsentRecords && { protectUnsentRecords }),
          sinks: nodeSinksOf(host),
          findLeader,
          newId: () => bytesToHex(environment.secrets.randomBytes(16), 0, 16),
          metrics,
          isStarting,
          stopRequested: host.stopRequested,
          readHeap: environment.readHeap,
          logs,
          store: storage.state,
        });
  const checkSources: StreamsExtension['checkSources'] = (...input) => extension.checkSources(...input);
  const decoder = new LayoutDecoder(codec, options.codeGeneration && canGenerate());
  const otherParts = {
    stopping: host.stopping,
    heapLimitBytes: environment.readHeap?.().limitBytes,
  };
  const streams = new NodeStreams({
    ...shared,
    ...createClusterQueries(host),
    checkSources,
    ...otherParts,
    decoder,
    local,
    scheduler,
    sinks: nodeSinksOf(host),
    contexts,
    metrics,
  });
  return streams;
}

/**
 * Wires placement into a node; `feature.ts` loads this file on first use. Placement gives each key an owner node and
 * replicas. A *role* is one kind of keys, such as the objects of one type, and a *slot* is a group of them that moves
 * between nodes as a whole.
 */
import { NodePlacement, type NodePlacementDeps } from './node-placement.ts';
import type { Placement, SlotChoice } from './api.ts';
import { CounterMetrics, type CounterReading } from '../../io/metrics/counter-metrics.ts';
import { healthOf } from '../../host/node-health.ts';
import { replicationFactorOf } from '../../host/replication-factor.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { findStoringMembers } from '../../host/member-traits.ts';
import { ownVoterOf } from '../registry/api/voters.ts';
import { registry } from '../registry/feature.ts';
import { clusterDataOf } from '../sinks/api/cluster-data.ts';
import { nodeSinksOf } from '../sinks/api/node-sinks-of.ts';
import { degradedNodesOf } from './api/degraded-nodes.ts';
import { readStoredSlots } from './api/read-stored-slots.ts';
import { hasStoredRole } from './api/stored-roles.ts';
import { isLoopbackHost } from '../../base/address.ts';
import { countNamedNodes } from '../../host/named-nodes.ts';
import { ClusterSetup } from './cluster-setup.ts';
import { SinkReplicas } from './sink-replicas.ts';
import { dataDirectoryContract, type SlotEnd } from './data-directory-contract.ts';
import { readSlotEnds } from './stored/read-slot-ends.ts';
import { placementMetrics } from './placement-metrics.ts';
import { retainedRecordsOf } from './api/retained-records.ts';

/** The options of the node that placement reads. */
export interface PlacementHostOptions extends Pick<NodePlacementDeps, 'exposeStacks' | 'transferBytesPerSecond'> {
  readonly host: string;
  readonly strict: boolean;
  readonly registry: { readonly voters: 'self' | readonly string[] };
}

/** The placement of a running node. */
export interface RunningPlacement {
  readonly placement: Placement;
  /**
   * Returns the `slots` for `join` if the user has not chosen them: those that the role already has in the cluster, or
   * else the default. While that is unknown, it waits, and so do this node's calls to the role. Resolves with
   * `undefined` if the node stops first.
   */
  chooseSlots(role: string): Promise<SlotChoice | undefined>;
  /**
   * Returns the newest change of each slot of a role in the data directory. Another node queries it before taking over,
   * so that it does not continue with outdated records.
   */
  readEnds(role: string): readonly SlotEnd[];
  /** Returns the number of slots of a role in the data directory. */
  readSlots(role: string): number | undefined;
  /** Ends a role of which this node only holds replicas, and deletes them. */
  eraseReplicas(role: string): Promise<void>;
  /** Hands over the slots that this node owns. */
  stop(): Promise<void>;
  /**
   * Ends outgoing calls too. It runs last, because the services of a stopping node may still call the owners of keys.
   */
  close(): void;
}

const queryTimeoutMs = 2000;

/** Starts placement, which lets a node own keys and call their owners. */
export function start(host: FeatureHost<PlacementHostOptions>): RunningPlacement {
  const { environment, startup } = host;
  const { links, membership, rpc, placementTable: table } = host.clusterParts;
  const state = host.storage?.state;
  // Records of deleted resources, which are retained for a while so that a rollback can restore them.
  const retained = retainedRecordsOf(host);
  const client = rpc.client(dataDirectoryContract);
  const { clock, logger } = environment;
  const { exposeStacks, transferBytesPerSecond } = host.options;
  const shared = { links, membership, table, clock, logger, startup, exposeStacks, transferBytesPerSecond };
  const placement = new NodePlacement({
    ...shared,
    stopRequested: host.stopRequested,
    health: healthOf(host),
    degraded: degradedNodesOf(host),
    setup: readSetup(host),
    copies: replicationFactorOf(host),
    zoneOf: host.clusterParts.zoneOf,
    state,
    retainedRecords: retained,
    dataDirectories: {
      members: () => findStoringMembers({ membership, links }),
      ends: (node, role) => client.ends({ role }, { node, timeoutMs: queryTimeoutMs }),
      slots: (node, role) => client.slots({ role }, { node, timeoutMs: queryTimeoutMs }),
    },
    registry: () => host.api(registry),
  });
  const isStored = (role: string): boolean => state !== undefined && hasStoredRole(state, role);
  const hasReplication = replicationFactorOf(host) !== undefined;
  // A data node also holds replicas for rules that run on too few other data nodes.
  const replicaDeps = { self: host.name, clock, logger, placement, isStored, hasReplication };
  const sinkReplicas = state && new SinkReplicas({ ...replicaDeps, sinks: nodeSinksOf(host) });
  const stop = (): Promise<void> => {
    sinkReplicas?.stop();
    return placement.stop();
  };
  const metrics = new CounterMetrics(environment, () => readMetrics(placement));
  const close = (): void => {
    sinkReplicas?.stop();
    placement.close();
    metrics.stop();
  };
  const readEnds = (role: string): readonly SlotEnd[] =>
    state === undefined || retained?.isHidden(role) === true ? [] : readSlotEnds(state, role);
  const eraseReplicas = async (role: string): Promise<void> => placement.findReplicaOnly(role)?.erase();
  const readSlots = (role: string): number | undefined => state && readStoredSlots(state, role);
  const chooseSlots = (role: string): Promise<SlotChoice | undefined> => placement.chooseSlots(role);
  return { placement, chooseSlots, readEnds, readSlots, eraseReplicas, close, stop };
}

function readSetup(host: FeatureHost<PlacementHostOptions>): ClusterSetup {
  const { options, environment, clusterParts } = host;
  const { voters } = options.registry;
  return new ClusterSetup({
    isOwnVoter: ownVoterOf(host).isOwnVoter || voters === 'self' || voters.join() === clusterParts.address,
    links: clusterParts.links,
    registry: host.api(registry),
    clusterData: clusterDataOf(host),
    hasData: host.storage !== undefined,
    isStrictByDefault: options.strict,
    isReachable: !isLoopbackHost(options.host) && environment.isOneMachine !== true,
    namesOtherNodes: countNamedNodes(options, clusterParts.address) > 1,
  });
}

function readMetrics(placement: NodePlacement): readonly CounterReading[] {
  const readings: CounterReading[] = [placementMetrics.events.reading(placement.counts)];
  for (const { role, owned, incomplete, moving, partial } of placement.countSlots()) {
    const labels = { role };
    readings.push(placementMetrics.owned.reading(owned, labels));
    readings.push(placementMetrics.incomplete.reading(incomplete, labels));
    readings.push(placementMetrics.moving.reading(moving, labels));
    readings.push(placementMetrics.partial.reading(partial, labels));
  }
  return readings;
}

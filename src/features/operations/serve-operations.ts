import type { ServiceHandlers } from '../../cluster/rpc/service-types.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { readMachineMs } from '../../base/time/cautious-time.ts';
import { BackupSource } from './backup-source.ts';
import { createCommonHandlers, findStarting } from '../../host/operations-service/common-handlers.ts';
import { isNextToStop } from '../../host/operations-service/drain.ts';
import {
  type NodeCondition,
  operationsContract,
  type OperationsMethods,
} from '../../host/operations-service/operations-contract.ts';
import { NodeVoters } from './node-voters.ts';
import { healthOf } from '../../host/node-health.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { conditionFor040 } from '../../host/upgrade-from-0.4.ts';
import { placement } from '../../state/placement/feature.ts';
import { registry } from '../../state/registry/feature.ts';
import { streams as streamsFeature } from '../../state/streams/feature.ts';
import { findOpening } from '../../host/readiness.ts';
import { describeUnavailableData, describeDataWaitingFor, loseNode } from './lose-node.ts';
import { watchStorageLayout } from './read-storage-layout.ts';
import { findNeededReplicas } from './needed-replicas.ts';
import { findUnreplicated } from '../../host/operations-service/unreplicated-streams.ts';
import { degradedNodesOf } from '../../state/placement/api/degraded-nodes.ts';

/** Registers the service behind `scalebus drain`, `backup`, `doctor` and `bench`. */
export function serveOperations(node: FeatureHost): void {
  const { clusterParts: parts, storage } = node;
  const backups = new BackupSource(node.parts);
  if (storage !== undefined) node.parts.onStop('backups', () => backups.stop());
  const voters = new NodeVoters(node, node.api(registry));
  const handlers: ServiceHandlers<OperationsMethods> = {
    ...createCommonHandlers(node, () => readCondition(node)),
    voters: () => voters.list(),
    addVoter: (name) => voters.add(name),
    removeVoter: (address) => voters.remove(address),
    lose: (request) => loseNode(node, request),
    waitsFor: (name) => describeDataWaitingFor(node, name),
    beginBackup: (id) => {
      if (storage?.pause === undefined) throw new ClusterError('not-found', `${node.name} has no data directory`);
      return backups.begin(id, storage.pause);
    },
    resumeWrites: (id) => backups.resume(id),
    readBackup: (read) => backups.read(read),
    endBackup: (id) => backups.end(id),
  };
  parts.rpc.register(operationsContract, handlers, { id: 'node' });
  watchStorageLayout(node);
}

/**
 * Collects what an operator must know before a drain or a backup. `unsettled` describes everything that is still
 * starting, is moving, or has no complete replica. A role is one kind of keyed state, such as devices, and a slot is a
 * group of its keys.
 */
async function readCondition(node: FeatureHost): Promise<NodeCondition> {
  const { storage } = node;
  const roles = node.find(placement)?.placement.info() ?? [];
  const isRunning = node.state === 'running';
  const streams = storage === undefined || !isRunning ? [] : await node.api(streamsFeature).list();
  const unsettled = [
    ...findStarting(node),
    ...(findOpening(node.startup) === 'voter' ? ['it does not vote in the registry yet'] : []),
    ...roles.flatMap(({ role, incomplete, moving }) =>
      incomplete + moving > 0 ? [`slots of ${role} are being copied`] : [],
    ),
    ...findUnreplicated(node.name, streams),
  ];
  // Only a data directory can pause its writes for a backup. The wire name for it is `folder`.
  const kind = storage?.pause === undefined ? 'other' : 'folder';
  const slots = roles.reduce((sum, { owned }) => sum + owned, 0);
  const { voters, votersOnFullDisk } = node.api(registry);
  const warnings = voters.length === 0 ? [] : healthOf(node).listAllWarnings();
  return {
    wallMs: readMachineMs(node.parts.clock),
    storage: storage === undefined ? 'none' : kind,
    slots,
    unsettled,
    // The nodes that must not stop, because a stream would be left with one in-sync replica.
    needed: findNeededReplicas(node.name, streams, listHealthyPeers(node)),
    ...conditionFor040,
    isNextToStop: isNextToStop(node),
    voters,
    ...(votersOnFullDisk.length > 0 && { votersOnFullDisk }),
    needsVoters: usesEmbeddedRegistry(node),
    unserved: describeUnavailableData(node),
    isWorking: healthOf(node)
      .listRaisedWarnings()
      .every((warning) => warning.kind !== 'stopped'),
    // The voters that this node cannot reach.
    unreached: voters.filter((address) => warnings.some(({ subject }) => subject === `voter ${address}`)),
  };
}

function listHealthyPeers(node: FeatureHost): readonly string[] {
  const degraded = degradedNodesOf(node).list();
  const peers = node.find(streamsFeature)?.directory.dataNodes() ?? [];
  return peers.flatMap(({ name, isLeaving }) => (isLeaving || degraded.includes(name) ? [] : name));
}

/**
 * Whether the node uses the embedded registry. A node that started while all voters were down knows of none, but a
 * data directory implies a registry.
 */
function usesEmbeddedRegistry(node: FeatureHost): boolean {
  if (readField(readField(node.options, 'registry'), 'backend') !== undefined) return false;
  return node.api(registry).isPresent || node.storage !== undefined;
}

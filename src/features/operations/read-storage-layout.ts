/**
 * Collects the `StorageLayout` of a node, a snapshot of where its data is stored and replicated, and passes it to the
 * health checks. The node option `copies` sets the number of replicas for all data. In the stream directory, `home` is
 * the leader of a stream, and `copies` lists its other in-sync replicas.
 */
import { findAddress } from '../../base/address.ts';
import { after } from '../../base/clock.ts';
import { replicationCapability } from '../../host/member-traits.ts';
import { healthOf } from '../../host/node-health.ts';
import { replicationOptionOf } from '../../host/replication-factor.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { findOnlyZone } from '../../base/zone-spread.ts';
import { placement } from '../../state/placement/feature.ts';
import { registry } from '../../state/registry/feature.ts';
import { streams } from '../../state/streams/feature.ts';
import { nodeSinksOf } from '../../state/sinks/api/durable-publisher-of.ts';
import { findMissingReplicas } from './missing-replicas.ts';
import { findDisagreement, findWeakPoints, type StorageLayout } from './weak-points.ts';

/** Time within which nodes that start together are expected to have found each other. */
const startupGraceMs = 30_000;
/**
 * Logged if no registry is found. The voters may only be down, and giving a node the option `registry` could then start
 * a second registry.
 */
const noRegistryMessage =
  'the option copies needs a registry, and this node has found none: start the voters, and check the seeds. Give the option registry only if the cluster has never had one';

/** Lets `status` list the single points of failure of this node, and the replicas that its data is missing. */
export function watchStorageLayout(node: FeatureHost): void {
  healthOf(node).setWeakPointFinder(() => findWeakPoints(readStorageLayout(node)));
  healthOf(node).addCheck(() => findMissingReplicas(readStorageLayout(node)), 'replicas');
}

/**
 * Logs a misconfigured option `copies`, because `status` cannot report it without a registry. The node MUST be running:
 * before that, it does not know its registry.
 */
export function logWrongReplication(node: FeatureHost): void {
  if (replicationOptionOf(node) === undefined) return;
  const { clock, logger } = node.parts;
  const cancelTimer = clock.setTimer(after(clock.now(), startupGraceMs), () => {
    const { hasRegistry, dataNodes } = readStorageLayout(node);
    if (!hasRegistry) {
      logger.error(noRegistryMessage);
      node
        .api(registry)
        .whenPresent(() => logger.info('this node has found the registry that the option copies needs'));
    }
    const groups = findDisagreement(dataNodes);
    if (groups !== undefined) logger.warn(`the nodes disagree about the option copies: it is ${groups}`);
  });
  node.stopRequested.listen(cancelTimer);
}

function readStorageLayout(node: FeatureHost): StorageLayout {
  const directory = node.find(streams)?.directory;
  const { voters, isPresent } = node.api(registry);
  const { zoneOf, membership } = node.clusterParts;
  const selfAsDataNode = node.storage === undefined ? [] : [{ name: node.name, copies: replicationOptionOf(node) }];
  const members = new Set([node.name, ...node.clusterParts.membership.members().map(({ name }) => name)]);
  const isReplicating = (name: string): boolean =>
    node.clusterParts.links.findLink(name)?.peer.capabilities.has(replicationCapability) === true;
  const placements = [...(directory?.names() ?? [])].toSorted().flatMap((name) => {
    const place = directory?.find(name);
    return place === undefined ? [] : { name, place };
  });
  return {
    self: node.name,
    copies: replicationOptionOf(node),
    dataNodes: [...selfAsDataNode, ...(directory?.dataNodes() ?? [])].map(({ name, copies }) => ({
      name,
      copies,
      machine: findAddress(node.clusterParts.membership.findMember(name)?.address ?? '')?.host ?? name,
      zone: zoneOf(name),
    })),
    reliesOnOthers: node.storage === undefined && [...members].some(isReplicating),
    hasRegistry: isPresent,
    voters,
    voterZones: voters.map((voter) => {
      const member = [membership.self, ...membership.members()].find(({ address }) => address === voter);
      return member && zoneOf(member.name);
    }),
    streams: placements.flatMap(({ name, place: { home: leader, definition, copies = [] } }) =>
      leader === node.name
        ? { name, definition, replicas: 1 + copies.length, zone: findOnlyZone([leader, ...copies].map(zoneOf)) }
        : [],
    ),
    leaderless: placements.flatMap(({ name, place: { home: leader } }) =>
      members.has(leader) ? [] : { name, home: leader },
    ),
    roles: node.find(placement)?.placement.info() ?? [],
    // The rules and bridges on this node for which the acknowledgement of a device report does not wait.
    unawaitedConsumers: nodeSinksOf(node).unlisted,
  };
}

/**
 * Collects the `StorageLayout` of a node, a snapshot of where its data is stored and replicated, and passes it to the
 * health checks. In the stream directory, `home` is
 * the leader of a stream, and `copies` lists its other in-sync replicas.
 */
import { findAddress } from '../../base/address.ts';
import { after } from '../../base/clock.ts';
import { dataDirectoryCapability } from '../../host/member-traits.ts';
import { healthOf } from '../../host/node-health.ts';
import { replicationOptionOf } from '../../host/replication-factor.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { findOnlyZone } from '../../base/zone-spread.ts';
import { placement } from '../../state/placement/feature.ts';
import { registry } from '../../state/registry/feature.ts';
import { streams } from '../../state/streams/feature.ts';
import { findMissingReplicas } from './missing-replicas.ts';
import { findWeakPoints, type StorageLayout } from './weak-points.ts';

/** Time within which nodes that start together are expected to have found each other. */
const startupGraceMs = 30_000;
/**
 * Logged if no registry is found. The voters may only be down, and giving a node the option `registry` could then start
 * a second registry.
 */
const noRegistryMessage =
  'this node has found no voter of the registry, so it acknowledges no reports: start the voters, and check the seeds. Give the option registry only if the cluster has never had one';

/** Lets `status` list the single points of failure of this node, and the replicas that its data is missing. */
export function watchStorageLayout(node: FeatureHost): void {
  healthOf(node).setWeakPointFinder(() => findWeakPoints(readStorageLayout(node)));
  healthOf(node).addCheck(() => findMissingReplicas(readStorageLayout(node)), 'replicas');
}

/** Logs a missing registry, which `status` cannot report without one. The node MUST be running. */
export function logMissingRegistry(node: FeatureHost): void {
  const api = node.api(registry);
  if (node.storage === undefined || api.isPresent) return;
  const { clock, logger } = node.parts;
  const cancelTimer = clock.setTimer(after(clock.now(), startupGraceMs), () => {
    if (api.isPresent) return;
    logger.error(noRegistryMessage);
    api.whenPresent(() => logger.info('this node has found the voters of the registry'));
  });
  node.stopRequested.listen(cancelTimer);
}

function readStorageLayout(node: FeatureHost): StorageLayout {
  const directory = node.find(streams)?.directory;
  const { voters } = node.api(registry);
  const { zoneOf, membership } = node.clusterParts;
  const selfAsDataNode = node.storage === undefined ? [] : [{ name: node.name, copies: replicationOptionOf(node) }];
  const members = new Set([node.name, ...node.clusterParts.membership.members().map(({ name }) => name)]);
  const hasData = (name: string): boolean =>
    node.clusterParts.links.findLink(name)?.peer.capabilities.has(dataDirectoryCapability) === true;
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
    reliesOnOthers: node.storage === undefined && [...members].some(hasData),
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
  };
}

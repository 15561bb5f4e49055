/**
 * Finds and removes the streams of tenants. A `TenantSearch` collects the data that tenants have in all features, each
 * item with its size and a function that deletes it.
 */
import type { FeatureHost, FeatureRef } from '../../../host/feature.ts';
import type { TenantSearch } from '../../../host/tenant-part.ts';
import { lostNodePath } from '../../registry/api/lost-nodes.ts';
import { registry } from '../../registry/feature.ts';
import { partitionOf } from '../replication-settings.ts';
import type { NodeStreams } from '../node-streams.ts';
import { strictStreamsPath } from './strict-replicas.ts';

const streamsRef: FeatureRef<{ readonly streams: NodeStreams }, unknown> = { name: 'streams' };

/**
 * Adds the streams of tenants to a search, including those whose nodes are offline. `itemType` is the label under which
 * the user sees their count. `tenantOf` returns the tenant of a stream, or `undefined` to skip it. Consumers and
 * replicas are removed with their stream.
 */
export async function searchStreams(
  host: FeatureHost,
  search: TenantSearch,
  itemType: string,
  tenantOf: (stream: string) => string | undefined,
): Promise<void> {
  const streams = host.find(streamsRef)?.streams;
  if (streams === undefined) return;
  const names = new Set([
    ...streams.parts.directory.names(),
    // A strict stream, which prefers consistency to availability, is listed in the registry even if no node knows it.
    ...(await host.api(registry).children(strictStreamsPath)),
  ]);
  for (const name of names) {
    if (!search.includes(tenantOf(name))) continue;
    // This node's directory may still list a stream that was removed while the node was offline.
    await streams.forgetRemoved(name);
    const stillExists =
      streams.definitionOf(name) !== undefined ||
      (await host.api(registry).get(`${strictStreamsPath}/${name}`)) !== undefined;
    // Every node reports the stream, and `reportShared` makes it count once. Sizes are summed, so only the leader gives
    // one.
    if (stillExists) {
      search.reportShared(itemType, tenantOf(name), () => removeStream(host, name), findLeaderBytes(host, name));
    }
  }
}

/** Returns the size of a stream if this node is its leader, and otherwise 0. */
export function findLeaderBytes(host: FeatureHost, name: string): number {
  return host.find(streamsRef)?.streams.local?.findHosted(name)?.leader.log.bytes ?? 0;
}

/**
 * Removes a stream of a tenant. Every node calls this for the same stream, and what it does depends on the stream's
 * leader:
 *
 * - If the leader is online, only that node removes the stream.
 * - If the leader is offline, this node tries to remove it through its replicas.
 * - If an operator has declared the leader lost, and this node has no replica, it only forgets the stream, and takes it
 *   off the list of receivers that device reports wait for.
 */
export async function removeStream(host: FeatureHost, name: string): Promise<void> {
  const { streams } = await host.use(streamsRef);
  const { directory, sinks } = streams.parts;
  const registryApi = host.api(registry);
  const location = directory.find(name);
  // No node is known to have the stream, so only its registry key can be left.
  if (location === undefined) return registryApi.delete(`${strictStreamsPath}/${name}`);
  // A partition is removed through the whole stream (`group`) that it belongs to.
  const streamName = partitionOf(location.definition)?.group ?? name;
  // `present` means that the leader (`home`) is online.
  if (location.present) return location.home === host.name ? streams.remove(streamName) : undefined;
  const isLeaderLost =
    streams.local?.holdsReplica(name) !== true && (await registryApi.get(lostNodePath(location.home))) !== undefined;
  if (!isLeaderLost) return streams.remove(streamName);
  directory.forgetLeader(name);
  return sinks.removeListed('stream', name);
}

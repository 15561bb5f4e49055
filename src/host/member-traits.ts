/**
 * Capabilities: strings that a node announces in the hello message of each link, so that its peers know how it is set
 * up and what its release supports.
 */
import { traitPrefix } from '../cluster/link/api.ts';
import { byHello, findMissingCapability } from './capabilities.ts';
import type { ClusterParts } from './cluster-parts.ts';

/** Announced by a node with a data directory. Its services would reveal this too, but only later in its start. */
export const dataDirectoryCapability: string = `${traitPrefix}data-folder`;

/** Announced by a node with replication (the option `copies`). */
export const replicationCapability: string = `${traitPrefix}copies`;

/** Capability: the node understands calls of keyed objects that carry headers. */
export const objectHeadersCapability = 'object-headers-1';

/** The node's MQTT broker can read, in the response to a connect, that no earlier will of the client is pending. */
export const settledSessionsCapability = 'mqtt-settled-1';

/** The node's MQTT broker can read the command `retainLate`. */
export const lateRetainCapability = 'mqtt-late-retain-1';

/** Capability: the node delivers an event only to the stream partition that owns its key. */
export const partitionsCapability = 'partitions-1';

/** Capability: the node finds the runs of a job in a stream. */
export const jobStreamsCapability = 'job-streams-1';

/** Capability: the node obeys the pause of a job, and can remove runs from a job's stream and store large ones in it. */
export const jobControlsCapability = 'job-controls-1';

/** Capability: the node's voter reads the commits that are exempt from the size limit of the registry. */
export const exemptCommitsCapability = 'exempt-commits-1';

/** Capability: the node's rules know which reports from the backlog of an edge are outdated. */
export const outdatedReportsCapability = 'outdated-reports-1';

/** Returns the other live members that lack a capability. `ifUnlinked` is assumed of a member without a link. */
export function findMembersWithout(
  { membership, links }: Pick<ClusterParts, 'membership' | 'links'>,
  capability: string,
  ifUnlinked: 'capable' | 'lacking',
): readonly string[] {
  const others = membership.members().filter(({ name, epoch, status }) => {
    // With a static member list, a member that has never been seen has the epoch 0.
    return epoch > 0 && (status === 'alive' || status === 'suspect') && name !== membership.self.name;
  });
  return findMissingCapability(others, byHello(links, capability, ifUnlinked));
}

/**
 * Returns the other live members that have a data directory, or that have no link yet and so may have one. Linked nodes
 * of earlier releases are omitted.
 */
export function findStoringMembers({ membership, links }: Pick<ClusterParts, 'membership' | 'links'>): string[] {
  return membership.members().flatMap(({ name, epoch, status }) => {
    // `epoch` identifies one start of a node. With a fixed member list, a member that has not been seen has epoch 0.
    const isLive = epoch > 0 && (status === 'alive' || status === 'suspect');
    if (!isLive || name === membership.self.name) return [];
    return links.findLink(name)?.peer.capabilities.has(dataDirectoryCapability) === false ? [] : [name];
  });
}

/**
 * Capabilities: strings that a node announces in the hello message of each link, so that its peers know how it is set
 * up and what its release supports.
 */
import { traitPrefix } from '../cluster/link/api.js';
import type { ClusterParts } from './cluster-parts.js';

/** Announced by a node with a data directory. Its services would reveal this too, but only later in its start. */
export const dataDirectoryCapability: string = `${traitPrefix}data-folder`;

/** Announced by a node with replication (the option `copies`). */
export const replicationCapability: string = `${traitPrefix}copies`;

/** Capability: the node understands calls of keyed objects that carry headers. */
export const objectHeadersCapability = 'object-headers-1';

/** Capability: the node delivers an event only to the stream partition that owns its key. */
export const partitionsCapability = 'partitions-1';

/** Capability: the node finds the runs of a job in a stream. */
export const jobStreamsCapability = 'job-streams-1';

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

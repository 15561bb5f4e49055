/**
 * Traits: strings that a node announces in the hello message of each link, so that its peers know how it is set up.
 */
import { traitPrefix } from '../cluster/link/api.ts';
import type { ClusterParts } from './cluster-parts.ts';

/** Announced by a node with a data directory. Its services would reveal this too, but only later in its start. */
export const dataDirectoryCapability: string = `${traitPrefix}data-folder`;

/** Announced by a node with replication (the option `copies`). */
export const replicationCapability: string = `${traitPrefix}copies`;

/**
 * Returns the other live members that have a data directory, or that have no link yet and so may have one.
 */
export function findStoringMembers({ membership, links }: Pick<ClusterParts, 'membership' | 'links'>): string[] {
  return membership.members().flatMap(({ name, epoch, status }) => {
    // `epoch` identifies one start of a node. With a fixed member list, a member that has not been seen has epoch 0.
    const isLive = epoch > 0 && (status === 'alive' || status === 'suspect');
    if (!isLive || name === membership.self.name) return [];
    return links.findLink(name)?.peer.capabilities.has(dataDirectoryCapability) === false ? [] : [name];
  });
}

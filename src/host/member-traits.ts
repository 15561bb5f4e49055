/**
 * Traits: strings that a node announces in the hello message of each link, so that its peers know how it is set up.
 */
import { type Links, traitPrefix } from '../cluster/link/api.ts';
import type { Membership } from '../cluster/membership/api.ts';

/** Announced by a node with a data directory. Its services would reveal this too, but only later in its start. */
export const dataDirectoryCapability: string = `${traitPrefix}data-folder`;

/** Announced by a node with a data key. The ids of its keys follow later in its start. */
export const dataKeyTrait: string = `${traitPrefix}data-key`;

const votersTrait = `${traitPrefix}voters:`;

/** The traits of a node with this many voters in its options. */
export function listSetupTraits(hasData: boolean, configuredVoters: number): readonly string[] {
  return [...(hasData ? [dataDirectoryCapability] : []), `${votersTrait}${configuredVoters}`];
}

/** The number of voters in the options of a peer. It is known before the voters have formed their registry. */
export function findConfiguredVoters(capabilities: Iterable<string>): number | undefined {
  const trait = [...capabilities].find((one) => one.startsWith(votersTrait));
  return trait === undefined ? undefined : Number(trait.slice(votersTrait.length));
}

/** The addresses of the peers whose options name voters. They can say where the voters are. */
export function listPeersWithVoters(links: Links): readonly string[] {
  return links.links().flatMap(({ peer }) => ((findConfiguredVoters(peer.capabilities) ?? 0) > 0 ? peer.address : []));
}

/**
 * Returns the other live members that have a data directory, or that have no link yet and so may have one.
 */
export function findStoringMembers({
  membership,
  links,
}: {
  readonly membership: Membership;
  readonly links: Links;
}): string[] {
  return membership.members().flatMap(({ name, epoch, status }) => {
    // `epoch` identifies one start of a node. With a fixed member list, a member that has not been seen has epoch 0.
    const isLive = epoch > 0 && (status === 'alive' || status === 'suspect');
    if (!isLive || name === membership.self.name) return [];
    return links.findLink(name)?.peer.capabilities.has(dataDirectoryCapability) === false ? [] : [name];
  });
}

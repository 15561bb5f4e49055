/**
 * Keeps the projects of one machine apart (decision 205). Gossip decides who becomes a member. Links are dialed by
 * address, so they need a check of their own: the port of a stopped member can pass to a node of another project.
 */
import type { Clock } from '../base/clock.ts';
import { isOtherProject, type Project } from '../base/project.ts';
import { type LinkPeer, type Links, traitPrefix } from '../cluster/link/api.ts';
import type { Membership } from '../cluster/membership/api.ts';
import { defaultLabel } from '../cluster/membership/machine/swim-options.ts';
import type { NodeEnvironment } from '../host/environment.ts';
import type { ResolvedCoreOptions } from './options/core-options.ts';

const projectTrait = `${traitPrefix}project:`;

/** The project of a node, as far as it matters. */
export interface NodeProject {
  /** Announces the project in the handshake, so that a command finds a node of its own project. */
  readonly traits: readonly string[];
  /** The project to which the node restricts its members. Empty if something else says who belongs to the cluster. */
  readonly filter: Project;
}

export function findNodeProject(
  { findProject }: NodeEnvironment,
  { profile, key, label, nodes }: ResolvedCoreOptions,
): NodeProject {
  const project = profile.kind === 'local' && key === undefined ? (findProject?.() ?? []) : [];
  return {
    traits: project.map((id) => `${projectTrait}${id}`),
    filter: label === defaultLabel && nodes === undefined ? project : [],
  };
}

/** The project whose nodes a guest looks for. Empty if its options say which cluster it wants. */
export function findGuestProject(
  { findProject }: NodeEnvironment,
  { addresses, key, label = defaultLabel }: Partial<Readonly<Record<'addresses' | 'key' | 'label', unknown>>>,
): Project {
  return (addresses ?? key) === undefined && label === defaultLabel ? (findProject?.() ?? []) : [];
}

/** True if the other side of a link has announced another project than `own`. */
export function hasOtherProject({ capabilities }: LinkPeer, own: Project): boolean {
  const traits = [...capabilities].filter((one) => one.startsWith(projectTrait));
  return isOtherProject(
    own,
    traits.map((trait) => Number(trait.slice(projectTrait.length))),
  );
}

/**
 * Closes each link to a node of another project, unless a seed has made that node a member. That happens before a table
 * can cross the link, which takes a round trip. Returns the test, for connections that are not regular links.
 */
export function closeForeignLinks(
  { links, membership, clock }: { readonly links: Links; readonly membership: Membership; readonly clock: Clock },
  own: Project,
): (peer: LinkPeer) => boolean {
  const isForeign = (peer: LinkPeer): boolean =>
    peer.role === 'peer' && hasOtherProject(peer, own) && membership.findMember(peer.name)?.epoch !== peer.epoch;
  links.listen(({ kind, link }) => {
    // The other listeners must see the link come up before they see it go down.
    if (kind === 'up' && isForeign(link.peer)) clock.afterTurn(() => link.close('closed'));
  });
  return isForeign;
}

/**
 * Helpers for choosing the one member of a group that gets an event or request. A *candidate* is one option from which
 * the group's strategy chooses. The publisher first chooses a node, the *winner*, and that node normally chooses among
 * its own members. Members with `overflow: 'block'` (*lossless* ones) each have their own channel, or *lane*, so the
 * publisher chooses among them too.
 */
import type { Candidate } from './machine/group.ts';
import type { RouteLane, RouteMember } from './outlet.ts';

/** Represents all of another node's members of a group as one candidate. */
export function nodeToCandidate(member: RouteMember): Candidate {
  const { node, epoch, order, members, inFlight, hasCapacity, progress } = member;
  return { name: node, epoch, order, local: false, members, inFlight, isFull: !hasCapacity, progress };
}

/**
 * Represents one lossless member on the chosen node. Its name is the key of its lane, which is the name that the member
 * has as a candidate on its own node. A strategy that hashes names, such as `by-key`, thus makes the same choice on
 * every node.
 */
export function laneToCandidate({ key, order, inFlight, hasCapacity, progress }: RouteLane): Candidate {
  return { name: key, epoch: 0, order, local: true, members: 1, inFlight, isFull: !hasCapacity, progress };
}

/** Finds the entry of a node among the members or winners of a group. A loop needs no closure for each event. */
export function findByNode<T extends { readonly node: string }>(entries: readonly T[], node: string): T | undefined {
  for (const entry of entries) if (entry.node === node) return entry;
  return undefined;
}

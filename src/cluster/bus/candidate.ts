import { groupsWonMax } from '../../base/limits.js';
import type { Candidate } from './machine/group.js';
import type { RouteLane, RouteMember } from './outlet.js';

/** Another node's members of a group as one candidate. */
export function memberToCandidate(member: RouteMember): Candidate {
  const { node, epoch, order, members, inFlight, hasCapacity } = member;
  return { name: node, epoch, order, local: false, members, inFlight, isFull: !hasCapacity };
}

/** One lossless member on the chosen node. It has the same name there, so that all nodes choose alike. */
export function laneToCandidate({ key, order, inFlight, hasCapacity }: RouteLane): Candidate {
  return { name: key, epoch: 0, order, local: true, members: 1, inFlight, isFull: !hasCapacity };
}

/**
 * Adds a group to those that a node was chosen for; false when the node has as many as one event or request may name.
 */
export function addWinner(winners: Map<string, string[]>, node: string, group: string): boolean {
  const won = winners.get(node);
  if (won === undefined) winners.set(node, [group]);
  else if (won.length < groupsWonMax) won.push(group);
  else return false;
  return true;
}

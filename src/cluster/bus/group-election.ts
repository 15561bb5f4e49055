/**
 * Chooses the member of each group that gets an event. A *group* is a set of subscriptions, on any nodes, of which only
 * one gets each event.
 *
 * The publisher chooses a node for each group, and that node chooses among its own members. The exception are members
 * with `overflow: 'block'`. Each has a channel of its own from every publisher, a *lane*, so the publisher chooses among
 * them too.
 */
import type { Clock } from '../../base/clock.ts';
import { appendItem, noItems } from '../../base/collections/append-item.ts';
import type { NodeId } from '../../base/ids.ts';
import { receivingGroupsMax } from '../../base/limits.ts';
import type { Random } from '../../base/random.ts';
import { findBusTenant } from '../../base/tenant-names.ts';
import { chooseCandidate, isFreeStrategy, type Candidate } from './machine/group.ts';
import type { PublishOptions } from './api.ts';
import { findByNode, laneToCandidate, nodeToCandidate } from './candidate.ts';
import type { Recipients, RecipientGroup } from './delivery-plan.ts';
import { canRead, findEventVersion } from './event-version.ts';
import type { ExplainedGroup } from './explain.ts';
import { isFull, type LocalDelivery } from './local-delivery.ts';
import { findLatestProgress } from './member-progress.ts';
import type { LaneWinner, NodeWinner, Outlet, Route, RouteGroup, RouteMember, Winners } from './outlet.ts';
import type { Subscriber } from './subscriber.ts';
import { tenantTurnsOf } from './tenant-turns.ts';

export interface GroupElectionDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly self: NodeId;
  readonly delivery: LocalDelivery;
  readonly outlet: Outlet | undefined;
}

/** An event with the subscriptions that match it, on this node (`recipients`) and on others (`route`). */
export interface MatchedEvent {
  readonly topic: string;
  readonly recipients: Recipients;
  readonly route: Route | undefined;
  readonly options: PublishOptions;
}

/** The members that were chosen for the groups of one event. */
export interface ChosenMembers {
  readonly local: readonly Subscriber[];
  readonly remote: Winners | undefined;
  /** Number of groups for which a member was chosen. */
  readonly groups: number;
  /** Number of groups that have no reachable member, or that exceed the number that one event can name. */
  readonly dropped: number;
}

/** Applies the strategy of each group to its members. It keeps no state between events. */
export class GroupElection {
  readonly #deps: GroupElectionDeps;

  constructor(deps: GroupElectionDeps) {
    this.#deps = deps;
  }

  /** Chooses one member of each group of an event. `excludedNodes` lists other nodes that must not be chosen. */
  chooseMembers(event: MatchedEvent, excludedNodes?: ReadonlySet<string>): ChosenMembers {
    const { topic, recipients, route, options } = event;
    if (!hasGroupsToChoose(recipients.groups, route, options)) return nobodyChosen;
    const remoteGroups = route?.groups ?? noGroups;
    const { soleMembers } = recipients;
    if (soleMembers !== undefined && remoteGroups.length === 0 && options.exceptGroups === undefined) {
      return { local: soleMembers, remote: undefined, groups: soleMembers.length, dropped: 0 };
    }
    const tenant = findBusTenant(topic);
    // Each of a tenant's rules is a group, so one event can need hundreds of choices. They take time on this node even
    // if the rules run elsewhere, so they count against the tenant's share of the event loop.
    if (tenant !== undefined) {
      tenantTurnsOf(this.#deps.clock).count(tenant, recipients.groups.length + remoteGroups.length);
    }
    const criteria = { key: options.key ?? topic, version: findEventVersion(topic, options.headers), excludedNodes };
    return this.#chooseForEach(recipients.groups, remoteGroups, options.exceptGroups, criteria);
  }

  /** Returns the node that would be chosen for a group now, or `undefined` if no member is reachable. */
  findNode(
    group: string,
    topic: string,
    key: string | undefined,
    excludedNodes?: ReadonlySet<string>,
  ): string | undefined {
    const { delivery, outlet, self } = this.#deps;
    const isExcluded = excludedNodes?.has(self.name) === true;
    const localGroup = isExcluded ? undefined : findGroup(delivery.find(topic).match.own.groups, group);
    const remoteGroup = findGroup(outlet?.find(topic).groups ?? noGroups, group);
    return this.#chooseNode(localGroup, remoteGroup, { key: key ?? topic, version: undefined, excludedNodes });
  }

  /** Lists the groups of a topic. It names the node that would be chosen if that does not depend on chance or load. */
  explain(topic: string): readonly ExplainedGroup[] {
    const { delivery, outlet, self } = this.#deps;
    const localGroups = delivery.find(topic).match.own.groups;
    const remoteGroups = outlet?.find(topic).groups ?? noGroups;
    const names = new Set([...localGroups, ...remoteGroups].map(({ name }) => name));
    return Array.from(names, (name) => {
      const localGroup = findGroup(localGroups, name);
      const remoteGroup = findGroup(remoteGroups, name);
      const { strategy = 'random' } = localGroup ?? remoteGroup ?? {};
      const localMembers =
        localGroup === undefined ? [] : [{ node: self.name, members: localGroup.members.length, usable: true }];
      const remoteMembers = (remoteGroup?.nodes ?? []).map(({ node, members, usable }) => ({ node, members, usable }));
      return {
        name,
        strategy,
        members: [...localMembers, ...remoteMembers],
        winner: isFreeStrategy(strategy) ? undefined : this.findNode(name, topic, undefined),
      };
    });
  }

  /** Chooses for the groups that have members on this node, and then for the others. */
  #chooseForEach(
    localGroups: readonly RecipientGroup[],
    remoteGroups: readonly RouteGroup[],
    exceptGroups: readonly string[] | undefined,
    criteria: Criteria,
  ): Choices {
    const choices = new Choices();
    for (const group of localGroups) {
      if (exceptGroups?.includes(group.name) === true) continue;
      this.#chooseMember(group, findGroup(remoteGroups, group.name), criteria, choices);
    }
    for (const group of remoteGroups) {
      if (exceptGroups?.includes(group.name) === true || findGroup(localGroups, group.name) !== undefined) continue;
      this.#chooseMember(undefined, group, criteria, choices);
    }
    return choices;
  }

  /** Chooses for one group, given its members on this node and on others, and records the result in `choices`. */
  #chooseMember(
    localGroup: RecipientGroup | undefined,
    remoteGroup: RouteGroup | undefined,
    criteria: Criteria,
    choices: Choices,
  ): void {
    const { self, delivery } = this.#deps;
    const node = this.#chooseNode(localGroup, remoteGroup, criteria);
    if (node === self.name && localGroup !== undefined) {
      choices.addLocal(delivery.chooseMember(localGroup, criteria.key));
    } else if (node !== undefined && remoteGroup !== undefined) {
      choices.addRemote(remoteGroup, node, this.#chooseLane(remoteGroup, node, criteria.key));
    } else {
      choices.dropped += 1;
    }
  }

  #chooseNode(
    localGroup: RecipientGroup | undefined,
    remoteGroup: RouteGroup | undefined,
    criteria: Criteria,
  ): string | undefined {
    if (remoteGroup === undefined) return localGroup === undefined ? undefined : this.#deps.self.name;
    // A single node leaves nothing to compare, so its load is not read.
    const sole = localGroup === undefined && remoteGroup.nodes.length === 1 ? remoteGroup.nodes[0] : undefined;
    if (sole !== undefined) return isAvailable(sole, criteria.excludedNodes) ? sole.node : undefined;
    return this.#chooseByStrategy(localGroup, remoteGroup, criteria);
  }

  #chooseByStrategy(
    localGroup: RecipientGroup | undefined,
    remoteGroup: RouteGroup,
    { key, version, excludedNodes }: Criteria,
  ): string | undefined {
    const { self, random } = this.#deps;
    const { strategy } = localGroup ?? remoteGroup;
    let candidates: Candidate[] = localGroup === undefined ? [] : [localGroupToCandidate(localGroup, self)];
    for (const member of remoteGroup.nodes) {
      if (isAvailable(member, excludedNodes)) candidates.push(nodeToCandidate(member));
    }
    // The members of a stopping node are chosen only if no other node has one.
    if (candidates.length > 1 && localGroup?.members.every(isLeaving) === true) candidates.shift();
    // `by-key` and `oldest` must choose the same member for all publishers, whatever their versions.
    if (version !== undefined && isFreeStrategy(strategy)) {
      candidates = preferVersion(candidates, version, localGroup, remoteGroup);
    }
    return candidates[chooseCandidate(strategy, candidates, key, random)]?.name;
  }

  /** Returns the lane of the `block` member that gets the event, or `undefined` if the node chooses the member itself. */
  #chooseLane(group: RouteGroup, node: string, key: string): string | undefined {
    const lanes = findByNode(group.nodes, node)?.lanes;
    if (lanes === undefined || lanes.length === 0) return undefined;
    const candidates = lanes.map(laneToCandidate);
    return candidates[chooseCandidate(group.strategy, candidates, key, this.#deps.random)]?.name;
  }
}

/** Checks whether an event has any group for which a member must be chosen. */
export function hasGroupsToChoose(
  localGroups: readonly RecipientGroup[],
  route: Route | undefined,
  { exceptGroups }: PublishOptions,
): boolean {
  const remoteGroups = route?.groups ?? noGroups;
  if (exceptGroups === undefined) return localGroups.length + remoteGroups.length > 0;
  for (const { name } of localGroups) if (!exceptGroups.includes(name)) return true;
  for (const { name } of remoteGroups) if (!exceptGroups.includes(name)) return true;
  return false;
}

/** The properties of an event that influence the choice of a member. */
interface Criteria {
  /** The string that the strategy `by-key` hashes. */
  readonly key: string;
  /** The version of a typed event. */
  readonly version: string | undefined;
  readonly excludedNodes: ReadonlySet<string> | undefined;
}

interface MutableWinners extends Winners {
  byNode: MutableNodeWinner[];
  byLane: LaneWinner[];
}

interface MutableNodeWinner extends NodeWinner {
  readonly groups: string[];
  countedGroups: string[] | undefined;
}

/** Collects the chosen members of one event. */
class Choices implements ChosenMembers {
  local: Subscriber[] = noItems;
  remote: MutableWinners | undefined;
  groups = 0;
  dropped = 0;

  addLocal(member: Subscriber | undefined): void {
    this.groups += 1;
    if (member !== undefined) this.local = appendItem(this.local, member);
  }

  addRemote({ name, strategy }: RouteGroup, node: string, lane: string | undefined): void {
    const remote = (this.remote ??= { byNode: noItems, byLane: noItems });
    const isCounted = strategy === 'least-pending';
    const winner = findByNode(remote.byNode, node);
    if (lane !== undefined) {
      remote.byLane = appendItem(remote.byLane, { node, lane, group: name, isCounted });
    } else if (winner === undefined) {
      const added = { node, groups: [name], countedGroups: isCounted ? [name] : undefined };
      remote.byNode = appendItem(remote.byNode, added);
    } else if (winner.groups.length < receivingGroupsMax) {
      winner.groups.push(name);
      if (isCounted) (winner.countedGroups ??= []).push(name);
    } else {
      this.dropped += 1;
      return;
    }
    this.groups += 1;
  }
}

/** Represents all members of a group on this node as one candidate. */
function localGroupToCandidate({ members }: RecipientGroup, { name, epoch }: NodeId): Candidate {
  const order = members.reduce((min, member) => Math.min(min, member.order), Number.MAX_SAFE_INTEGER);
  const inFlight = members.reduce((sum, member) => sum + member.inFlight, 0);
  const progress = findLatestProgress(members);
  return {
    name,
    epoch,
    order,
    local: true,
    members: members.length,
    inFlight,
    isFull: members.every(isFull),
    progress,
  };
}

/** Narrows the candidates to the nodes whose members know all fields of a typed event's version, if there are any. */
function preferVersion(
  candidates: Candidate[],
  version: string,
  localGroup: RecipientGroup | undefined,
  remoteGroup: RouteGroup,
): Candidate[] {
  const upToDate = candidates.filter(({ name, local }) =>
    canRead((local ? localGroup : findByNode(remoteGroup.nodes, name))?.version, version),
  );
  return upToDate.length > 0 ? upToDate : candidates;
}

function isAvailable(member: RouteMember, excludedNodes: ReadonlySet<string> | undefined): boolean {
  return member.usable && excludedNodes?.has(member.node) !== true;
}

function isLeaving(member: Subscriber): boolean {
  return member.isLeaving;
}

/** Index by name for long lists of groups. It never goes stale, because the lists of plans and routes are immutable. */
const groupIndexes = new WeakMap<object, ReadonlyMap<string, number>>();

/** Uses an index for long lists, because a linear search for each group would take quadratic time. */
function findGroup<Group extends { readonly name: string }>(groups: readonly Group[], name: string): Group | undefined {
  if (groups.length < 16) {
    for (const group of groups) if (group.name === name) return group;
    return undefined;
  }
  let indexByName = groupIndexes.get(groups);
  if (indexByName === undefined) {
    groupIndexes.set(groups, (indexByName = new Map(groups.map((group, at) => [group.name, at]))));
  }
  const index = indexByName.get(name);
  return index === undefined ? undefined : groups[index];
}

const noGroups: readonly RouteGroup[] = [];

const nobodyChosen: ChosenMembers = { local: [], remote: undefined, groups: 0, dropped: 0 };

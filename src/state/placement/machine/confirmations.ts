/**
 * Decides when the owner of a slot (a group of keys) may treat a change as *confirmed*: stored on itself and on enough
 * followers to survive a failover. The changes of a slot are numbered, and each follower acknowledges the last number
 * that it has stored. In such numbers, -1 means none. The settings come from the slot's *role*, the kind of keys that
 * it belongs to; `settings.copies` is the number of replicas, including the owner.
 *
 * In a *strict* role, the slot's claim in the registry lists the replicas that may take over, so all of them must have
 * the change. `strict.listed` are the followers in that list, and `strict.proposed` those in a new list that is being
 * written.
 */
import { invariant } from '../../../base/assert.ts';
import type { RoleContext } from './role-context.ts';
import type { Follower, Ownership, SlotState, StrictOwnership } from './slot-state.ts';

/**
 * Advances the confirmed change number of an owned slot, and calls the callbacks that wait for it. A response must
 * never reveal an unconfirmed change, because a failover can roll it back.
 */
export function confirmChanges(context: RoleContext, ownership: Ownership): void {
  const { strict } = ownership;
  const confirmsAlone = strict === undefined ? isAlone(context, ownership) : isListedAlone(context, strict);
  let confirmable = ownership.stored;
  if (strict !== undefined) confirmable = Math.min(confirmable, lastOnAllListed(context, ownership, strict));
  else if (!confirmsAlone) confirmable = Math.min(confirmable, lastOnEnoughFollowers(context, ownership));
  // Until the view of the cluster is ready, this node may only seem to be alone.
  else if (context.settings.copies > 1 && !context.view.isReady) return;
  if (context.settings.needsDataNode === true) confirmable = Math.min(confirmable, lastOnDataNode(context, ownership));
  // Confirm nothing while another node may have replaced this owner without its knowledge.
  if (confirmable <= ownership.confirmed || context.isStale) return;
  assertReplicated(ownership, confirmable, confirmsAlone);
  ownership.confirmed = confirmable;
  ownership.progressAt = context.now;
  notifyWaiting(ownership, confirmsAlone ? 1 : Math.max(2, countReplicas(context, ownership)));
}

function assertReplicated({ stored, strict, followers }: Ownership, number: number, confirmsAlone: boolean): void {
  invariant(number <= stored, 'a confirmed change on the disk of its owner');
  if (strict === undefined) {
    invariant(confirmsAlone || countAcknowledging(followers.values(), number) > 0, 'a confirmed change on a follower');
    return;
  }
  const { listed, proposed = listed } = strict;
  invariant(confirmsAlone || listed.length > 0, 'two listed replicas for a strict change');
  invariant(countAcknowledging(listed, number) === listed.length, 'a strict change on each listed replica');
  invariant(
    countAcknowledging(proposed, number) === proposed.length,
    'a strict change on each replica of the next list',
  );
}

function countAcknowledging(followers: readonly Follower[], number: number): number {
  let count = 0;
  for (const { acknowledgedNumber } of followers) if (acknowledgedNumber >= number) count += 1;
  return count;
}

function notifyWaiting({ pendingConfirmations, confirmed }: Ownership, replicaCount: number): void {
  let count = 0;
  while (count < pendingConfirmations.length && (pendingConfirmations[count]?.number ?? 0) <= confirmed) count += 1;
  // Fast path for a single callback, which saves the array that `splice` allocates.
  if (count === 1 && pendingConfirmations.length === 1) pendingConfirmations.pop()?.done(replicaCount);
  else for (const { done } of pendingConfirmations.splice(0, count)) done(replicaCount);
}

/** Tries to confirm the changes so far once they are on the owner's own disk. */
export function confirmWhenStored(context: RoleContext, slot: SlotState, ownership: Ownership): void {
  const { number } = slot.contents;
  context.effects.whenStored(() => {
    if (slot.ownership !== ownership) return;
    ownership.stored = Math.max(ownership.stored, number);
    confirmChanges(context, ownership);
  });
}

/** True if the slot has as many replicas of its confirmed changes as it can have. */
export function isFullyReplicated(context: RoleContext, ownership: Ownership): boolean {
  const { strict, followers } = ownership;
  if (strict === undefined && isAlone(context, ownership)) return true;
  const { settings, degradedFollower, followersWanted } = context;
  // The nodes of the role that could be followers: all except this one, and except a degraded (slow) follower.
  const availableCount = context.otherReplicaNodes - Number(degradedFollower !== undefined);
  const followersMin = settings.disksMin ?? (strict !== undefined && settings.confirmAlone ? 0 : 1);
  const required = Math.max(followersMin, Math.min(followersWanted, availableCount));
  if (strict === undefined) return followers.values().filter((one) => isInSync(ownership, one)).length >= required;
  const isCurrent = (one: Follower): boolean => followers.get(one.node) === one && isInSync(ownership, one);
  return isListed(strict) && countReplicaNodes(context, strict.listed) >= required && strict.listed.every(isCurrent);
}

/** The number of these followers whose records count as a replica. */
export function countReplicaNodes(context: RoleContext, followers: readonly Follower[]): number {
  return followers.filter(({ node }) => context.isReplicaNode(node)).length;
}

/** True if a change of a strict slot may be confirmed when the owner and these followers have it. */
export function areEnoughReplicas(context: RoleContext, followers: readonly Follower[]): boolean {
  const { settings, ranking } = context;
  const nodes = followers.map(({ node }) => node).filter((node) => context.isReplicaNode(node));
  if (settings.disksMin === undefined) {
    return settings.confirmAlone || nodes.some((one) => isOnSuitableHost(context, one));
  }
  if (settings.disksMin === 1) return nodes.length > 0;
  return nodes.some((one) => nodes.some((other) => one !== other && ranking.areApart(one, other)));
}

/** True if the registry lists this owner as the only replica, and the role needs no second one. */
function isListedAlone({ settings }: RoleContext, { claim, listed }: StrictOwnership): boolean {
  return listed.length === 0 && settings.confirmAlone && claim.listedIn === claim.term.counter;
}

/** The number of nodes that have all confirmed changes of an owned slot, up to the role's `copies`. */
export function countReplicas({ settings }: RoleContext, { followers, confirmed }: Ownership): number {
  let count = 1;
  for (const { phase, acknowledgedNumber } of followers.values()) {
    if (phase === 'live' && acknowledgedNumber >= confirmed) count += 1;
  }
  return Math.min(count, settings.copies);
}

/** True if a follower is responding and is not waiting for a transfer, so that it will be in sync shortly. */
export function isResponsive({ isSilent, transfer }: Follower): boolean {
  return !isSilent && transfer === undefined;
}

/**
 * True if a replica on `node` is enough for a confirmation: it is on another host, or the role does not require that.
 */
export function isOnSuitableHost({ settings, ranking, self }: RoleContext, node: string): boolean {
  return settings.needsTwoHosts !== true || ranking.areApart(self, node);
}

/** A follower that has all confirmed changes of an owned slot. */
export function findInSyncFollower(ownership: Ownership): Follower | undefined {
  for (const follower of ownership.followers.values()) if (isInSync(ownership, follower)) return follower;
  return undefined;
}

/** True if a follower is responding, and has all confirmed changes. */
export function isInSync({ confirmed }: Ownership, follower: Follower | undefined): boolean {
  return follower?.phase === 'live' && !follower.isSilent && follower.acknowledgedNumber >= confirmed;
}

/** True if this owner has listed the replicas in the registry, and no other list is being written. */
export function isListed({ claim, proposed }: StrictOwnership): boolean {
  return proposed === undefined && claim.listedIn === claim.term.counter;
}

/**
 * True if the owner confirms changes without a follower: the role has a single replica, or has no other node and allows
 * that.
 */
function isAlone({ settings, ranking, self }: RoleContext, { followers }: Ownership): boolean {
  return settings.copies === 1 || (followers.size === 0 && settings.confirmAlone && !ranking.hasOther(self));
}

/**
 * The last change that enough followers have, in a role that is not strict. One follower is enough. With three replicas
 * a second one is needed too, unless that is silent or still being filled.
 */
function lastOnEnoughFollowers(context: RoleContext, { followers }: Ownership): number {
  // Fast path for a single follower. A retiring follower is being replaced, and its acknowledgements do not count.
  const { only } = followers;
  if (only?.isRetiring === false && isOnSuitableHost(context, only.node)) return only.acknowledgedNumber;
  let [highest, secondHighest, highestOnOtherHost, responsiveCount] = [-1, -1, -1, 0];
  for (const follower of followers.values()) {
    const { acknowledgedNumber, isRetiring, node } = follower;
    if (isRetiring) continue;
    if (isResponsive(follower)) responsiveCount += 1;
    if (acknowledgedNumber > highestOnOtherHost && isOnSuitableHost(context, node)) {
      highestOnOtherHost = acknowledgedNumber;
    }
    secondHighest = Math.max(secondHighest, Math.min(highest, acknowledgedNumber));
    highest = Math.max(highest, acknowledgedNumber);
  }
  return context.settings.copies === 3 && responsiveCount >= 2
    ? Math.min(highestOnOtherHost, secondHighest)
    : highestOnOtherHost;
}

/** The last change that a follower with a data directory has. */
function lastOnDataNode({ ranking }: RoleContext, { followers }: Ownership): number {
  let last = -1;
  for (const { node, acknowledgedNumber } of followers.values()) {
    if (ranking.has(node) && !ranking.isVolatile(node)) last = Math.max(last, acknowledgedNumber);
  }
  return last;
}

/**
 * The last change that enough followers have, in a strict role. It needs each replica that the registry may list,
 * because any of them can take over. Without a listed follower, nothing is confirmed unless one replica is enough.
 */
function lastOnAllListed(context: RoleContext, { followers }: Ownership, strict: StrictOwnership): number {
  const { ledger, degradedFollower } = context;
  const { claim, listed, proposed } = strict;
  // Nothing is confirmed either if the registry session in which this node claimed the slot has ended.
  if ((listed.length === 0 && !isListedAlone(context, strict)) || ledger?.session !== claim.session) return -1;
  let number = Number.POSITIVE_INFINITY;
  for (const { acknowledgedNumber } of listed) number = Math.min(number, acknowledgedNumber);
  // While a new list is being written, the registry may have either list.
  if (proposed !== undefined) {
    for (const { acknowledgedNumber } of proposed) number = Math.min(number, acknowledgedNumber);
  }
  // Also wait for responding followers that are not listed yet, unless they are degraded (slow). A follower is listed
  // only once it has all confirmed changes. If confirmations ran ahead of it, it might never get there.
  for (const { node, phase, isSilent, acknowledgedNumber } of followers.values()) {
    if (phase === 'live' && !isSilent && node !== degradedFollower) number = Math.min(number, acknowledgedNumber);
  }
  return number;
}

/**
 * How the owner of a strict slot (a group of keys that must never have two owners) updates its *claim* in the registry.
 * The claim names the owner's session and lists the in-sync replicas, which are the nodes that have every confirmed
 * change and so may take over. `strict.listed` has the followers in that list, and `strict.proposed` those in a claim
 * that is being written. `RoleMachine` calls these functions.
 */
import { invariant } from '../../../base/assert.ts';
import { isInSync, isOnSuitableHost, isResponsive, isListed } from './confirmations.ts';
import type { RoleContext } from './role-context.ts';
import type { Follower, Ownership, SlotState, StrictOwnership } from './slot-state.ts';
import type { SlotClaim } from './strict-ledger.ts';

/**
 * Writes the list of in-sync replicas if it has changed. Returns true if it needs no change. `onWritten` is called with
 * false if another node may have taken the slot.
 *
 * A failed follower is removed from the list, but the list never shrinks below two nodes. When replication to a
 * follower has restarted, the list is written again even if the names are the same. That follower may have helped
 * another node take over meanwhile, and the compare-and-set would reveal that.
 */
export function updateReplicaList(
  context: RoleContext,
  slot: SlotState,
  ownership: Ownership,
  onWritten: (isDone: boolean) => void,
): boolean {
  const { strict, term } = ownership;
  if (strict === undefined) return true;
  // Wait while another claim is being written, or until the records that this term (period of ownership) began with are
  // on this node's disk; `stored` is -1 until then.
  if (strict.proposed !== undefined || ownership.stored < 0) return false;
  const inSync = chooseFollowers(context, ownership);
  if (inSync === undefined) return false;
  const { claim: currentClaim } = strict;
  // With no in-sync follower, the only possible update is to clear `isLeased`, the flag that says that the owner serves
  // only while every listed replica grants it a lease.
  if (inSync.length === 0 && !(currentClaim.isLeased && mayServeAlone(context, ownership))) return false;
  if (inSync.length > 0 && isListUpToDate(strict, inSync)) return true;
  const replicas = [context.self, ...inSync.map(({ node }) => node)];
  // An epoch identifies one run of a node's process, so the next owner can see whether a replica has restarted.
  const epochs = replicas.map((node) => context.view.findEpoch(node) ?? 0);
  // Without an in-sync follower, the old list stays and only `isLeased` is cleared. This owner then serves reads for as
  // long as its registry session lasts, and the next owner must wait until that session has ended.
  const claim: SlotClaim =
    inSync.length === 0
      ? { ...currentClaim, isLeased: false }
      : { term, session: currentClaim.session, holders: replicas, epochs, listedIn: term.counter, isLeased: true };
  // The write may take effect even if its response is lost, so each of these replicas must be fit to take over now.
  invariant(
    inSync.every((one) => isInSync(ownership, one)),
    'that a listed replica has every confirmed change',
  );
  propose(context, slot, { ownership, strict, claim, listedFollowers: inSync }, onWritten);
  return false;
}

/**
 * Rewrites the claim of an owned slot with this node's new registry session, after the old one has ended. Does nothing
 * until there is a session and no other claim is being written.
 *
 * Every new owner writes its claim before it serves. So if this compare-and-set succeeds, no other node has served in
 * between, and a takeover in progress will fail at its own compare-and-set.
 */
export function renewClaim(
  context: RoleContext,
  slot: SlotState,
  ownership: Ownership,
  onWritten: (isDone: boolean) => void,
): void {
  const { strict } = ownership;
  const session = context.ledger?.session;
  if (strict === undefined || strict.proposed !== undefined || session === undefined) return;
  propose(
    context,
    slot,
    { ownership, strict, claim: { ...strict.claim, session }, listedFollowers: strict.listed },
    onWritten,
  );
}

interface Proposal {
  readonly ownership: Ownership;
  readonly strict: StrictOwnership;
  readonly claim: SlotClaim;
  readonly listedFollowers: readonly Follower[];
}

/**
 * Writes a claim by compare-and-set. `listedFollowers` are the followers that it lists; if there are none, the old list
 * stays.
 */
function propose(
  context: RoleContext,
  slot: SlotState,
  { ownership, strict, claim, listedFollowers }: Proposal,
  onWritten: (isDone: boolean) => void,
): void {
  strict.proposed = listedFollowers;
  context.servingCheck.invalidate();
  context.ledger?.write(slot.index, claim, strict.claim.revision, (next, now) => {
    if (slot.ownership !== ownership) return;
    // The slot stays due while its claim is being written, and the claim affects no other slot.
    context.stayAwake(now);
    if (next !== undefined) {
      strict.claim = next;
      if (listedFollowers.length > 0) strict.listed = listedFollowers;
      strict.proposed = undefined;
      context.servingCheck.invalidate();
    }
    onWritten(next !== undefined);
  });
}

/**
 * Returns the followers to list, or `undefined` if the list should wait for one that is about to be in sync. The result
 * is empty unless at least one follower is on a suitable host: another one than the owner's, if the settings require
 * two hosts. A degraded (slow) follower is omitted if a healthy one is on a suitable host.
 */
function chooseFollowers(context: RoleContext, ownership: Ownership): readonly Follower[] | undefined {
  const { replicaLeases, now, settings, degradedFollower } = context;
  const responding = ownership.followers.values().filter((one) => !one.isRetiring && !replicaLeases.isLapsed(one.node));
  const inSync = responding.filter((one) => isInSync(ownership, one) && replicaLeases.isValid(one.node, now));
  const healthy = inSync.filter(({ node }) => node !== degradedFollower);
  if (degradedFollower !== undefined && healthy.some(({ node }) => isOnSuitableHost(context, node))) return healthy;
  const hasFollowerApart = inSync.some(({ node }) => isOnSuitableHost(context, node));
  if (hasFollowerApart && inSync.length >= settings.copies - 1) return inSync;
  if (responding.some((one) => !inSync.includes(one) && isResponsive(one))) return undefined;
  return hasFollowerApart ? inSync : [];
}

/**
 * True if the owner may serve without an in-sync follower. An owner that is cut off from its followers may still reach
 * the registry. If it served alone, it would keep the slot although it cannot confirm any change. With `needsTwoHosts`,
 * changes must go on, so it may serve alone only while it is transferring the records to a new follower.
 */
function mayServeAlone({ settings, replicaLeases }: RoleContext, { followers }: Ownership): boolean {
  if (settings.needsTwoHosts !== true) return true;
  return followers.values().some(({ node, transfer }) => transfer !== undefined && !replicaLeases.isLapsed(node));
}

function isListUpToDate(strict: StrictOwnership, inSync: readonly Follower[]): boolean {
  const { claim: currentClaim, listed } = strict;
  return (
    isListed(strict) &&
    currentClaim.isLeased &&
    inSync.length === listed.length &&
    inSync.every((one) => listed.includes(one))
  );
}

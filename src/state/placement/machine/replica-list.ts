/**
 * How the owner of a strict slot (a group of keys that must never have two owners) updates its *claim* in the registry.
 * The claim names the owner's session and lists the in-sync replicas, which are the nodes that have every confirmed
 * change and so may take over. `strict.listed` has the followers in that list, and `strict.proposed` those in a claim
 * that is being written. `RoleMachine` calls these functions.
 */
import { invariant } from '../../../base/assert.ts';
import { areEnoughReplicas, countReplicaNodes, isInSync, isResponsive, isListed } from './confirmations.ts';
import type { RoleContext } from './role-context.ts';
import type { Follower, Ownership, SlotState, StrictOwnership } from './slot-state.ts';
import { type SlotClaim, volatileEpoch } from './strict-ledger.ts';

/**
 * Writes the list of in-sync replicas if it has changed. Returns true if it needs no change. `onWritten` is called with
 * false if another node may have taken the slot.
 *
 * A failed follower is removed from the list, but the list never shrinks below the replicas that a change needs.
 * When replication to a follower has restarted, the list is written again even if the names are the same. That follower
 * may have helped another node take over meanwhile, and the compare-and-set would reveal that.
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
  const isEnough = areEnoughReplicas(context, inSync);
  // With too few in-sync followers, the only possible update is to clear `isLeased`, the flag that says that the owner
  // serves only while every listed replica grants it a lease.
  if (!isEnough && !(currentClaim.isLeased && mayServeAlone(context, ownership))) return false;
  if (isEnough && isListUpToDate(strict, inSync)) return true;
  const replicas = [context.self, ...inSync.map(({ node }) => node)];
  // An epoch identifies one run of a node's process, so the next owner can see whether a replica has restarted.
  const epochs = replicas.map(
    (node) => (context.isReplicaNode(node) ? context.view.findEpoch(node) : undefined) ?? volatileEpoch,
  );
  // With too few followers, the old list stays. An owner whose claim is not leased serves for as long as its registry
  // session lasts, and the next owner must wait until that session has ended.
  const list = { holders: replicas, epochs, listedIn: term.counter, isLeased: inSync.length > 0 };
  const claim: SlotClaim = isEnough
    ? { term, session: currentClaim.session, ...list }
    : { ...currentClaim, isLeased: false };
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
 * stays, unless the claim names a single replica.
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
      if (listedFollowers.length > 0 || claim.holders.length === 1) strict.listed = listedFollowers;
      strict.proposed = undefined;
      context.servingCheck.invalidate();
    }
    onWritten(next !== undefined);
  });
}

/**
 * Returns the followers to list, or `undefined` if the list should wait for one that is about to be in sync. The result
 * is empty if they are too few for a confirmation. A degraded (slow) follower is omitted if the healthy ones are
 * enough.
 */
function chooseFollowers(context: RoleContext, ownership: Ownership): readonly Follower[] | undefined {
  const { replicaLeases, now, followersWanted, degradedFollower } = context;
  const responding = ownership.followers.values().filter((one) => !one.isRetiring && !replicaLeases.isLapsed(one.node));
  const inSync = responding.filter((one) => isInSync(ownership, one) && replicaLeases.isValid(one.node, now));
  const healthy = inSync.filter(({ node }) => node !== degradedFollower);
  if (degradedFollower !== undefined && healthy.length > 0 && areEnoughReplicas(context, healthy)) return healthy;
  const isEnough = areEnoughReplicas(context, inSync);
  if (isEnough && countReplicaNodes(context, inSync) >= followersWanted) return inSync;
  if (responding.some((one) => !inSync.includes(one) && isResponsive(one))) return undefined;
  return isEnough ? inSync : [];
}

/**
 * True if the owner may serve without an in-sync follower. An owner that is cut off from its followers may still reach
 * the registry. If it served alone, it would keep the slot although it cannot confirm any change. With data nodes,
 * changes must go on, so it may serve alone only while it is transferring the records to a new follower.
 */
function mayServeAlone({ settings, replicaLeases }: RoleContext, { followers }: Ownership): boolean {
  if (settings.needsTwoHosts !== true && settings.disksMin === undefined) return true;
  return followers.values().some(({ node, transfer }) => transfer !== undefined && !replicaLeases.isLapsed(node));
}

function isListUpToDate(strict: StrictOwnership, inSync: readonly Follower[]): boolean {
  const { claim: currentClaim, listed } = strict;
  return (
    isListed(strict) &&
    currentClaim.isLeased === inSync.length > 0 &&
    inSync.length === listed.length &&
    inSync.every((one) => listed.includes(one))
  );
}

import { invariant } from '../../../base/assert.ts';
import {
  areEnoughReplicas,
  confirmChanges,
  confirmWhenStored,
  isInSync,
  isOnSuitableHost,
  isFullyReplicated,
  isListed,
} from './confirmations.ts';
import { type History, noHistory } from './history.ts';
import { completes } from './partial-terms.ts';
import type { KeyChange } from './placement-messages.ts';
import type { RoleContext } from './role-context.ts';
import type { Follower, Ownership, SlotState, WaitingChange } from './slot-state.ts';
import type { Transfers } from './transfers.ts';

/**
 * The owner's side of replication for *slots*, the groups of keys that placement assigns to nodes. It chooses the
 * followers of each owned slot, sends them its records, and then every change. A change is *confirmed* when enough of
 * them have stored it. `RoleMachine` calls it, and `Followings` is the other side.
 *
 * A follower is `greeted` when `follow` was sent. Its `holding` response has its *history*, a summary of the changes
 * that it has. It is then `queued` for a transfer, `loading` while it gets the records, and `live` from its first
 * acknowledgement (`held`) on. Each attempt has a number, and responses to an older one are ignored. If a follower is
 * silent, the next node in rank is added; after `restartMs` its attempt starts again.
 *
 * Invariants:
 * - A follower that is no longer needed stays until its replacements have all confirmed changes.
 * - A node is sent `forget` only when the records are on the owner's disk, and never while the registry may list it as
 *   a replica of a strict slot.
 */
export class Replicator {
  readonly #context: RoleContext;
  readonly #transfers: Transfers;

  constructor(context: RoleContext, transfers: Transfers) {
    this.#context = context;
    this.#transfers = transfers;
  }

  /**
   * Starts replication for a new term (period of ownership). Nodes that already have the same records become the first
   * followers, so that no change waits for a transfer.
   */
  begin(slot: SlotState, ownership: Ownership): void {
    const { settings, view } = this.#context;
    for (const [node, history] of ownership.historiesAtTakeover) {
      const isSame = history.newest !== undefined && history.equals(slot.contents.history);
      if (!isSame || settings.copies === 1 || !view.present.has(node)) continue;
      this.#sendEmptyTransfer(slot, this.follow(slot, ownership, node));
    }
    confirmWhenStored(this.#context, slot, ownership);
  }

  /** Sends changes that were just applied to the followers, and calls `done` when they are confirmed. */
  change(slot: SlotState, ownership: Ownership, changes: readonly KeyChange[], done: WaitingChange['done']): void {
    const { followers } = ownership;
    // `only` is set if there is exactly one follower, which is the common case.
    if (followers.only === undefined) {
      for (const follower of followers.values()) this.#sendChanges(slot, follower, changes);
    } else this.#sendChanges(slot, followers.only, changes);
    this.whenConfirmed(slot, ownership, done);
    confirmWhenStored(this.#context, slot, ownership);
  }

  /** Calls `done` when all changes so far are confirmed. */
  whenConfirmed(slot: SlotState, ownership: Ownership, done: WaitingChange['done']): void {
    if (ownership.pendingConfirmations.length === 0) ownership.progressAt = this.#context.now;
    ownership.pendingConfirmations.push({ number: slot.contents.number, done });
    // The revisions differ if the followers have not been checked since the nodes or settings last changed.
    if (ownership.reconciledRevision !== this.#context.revision) this.#prioritizeTransfers(ownership);
  }

  /** Adds and dismisses followers. Returns true if exactly the right nodes have complete replicas. */
  reconcile(slot: SlotState, ownership: Ownership): boolean {
    const { followers } = ownership;
    for (const follower of followers.values()) this.#checkSilence(slot, ownership, follower);
    const desired = this.#desiredFollowers(slot, ownership);
    for (const node of desired) if (!followers.has(node)) this.follow(slot, ownership, node);
    const responding = followers.values().filter(({ node, isSilent }) => !isSilent && desired.includes(node));
    // At least one follower on a suitable host must be responding, unless the owner may confirm changes alone.
    const isEnough =
      ownership.strict === undefined
        ? responding.some((one) => isOnSuitableHost(this.#context, one.node)) ||
          (desired.length === 0 && this.#context.settings.confirmAlone)
        : areEnoughReplicas(this.#context, responding);
    const areLive = isEnough && responding.every((one) => one.phase === 'live');
    const areInSync = areLive && responding.every((one) => isInSync(ownership, one));
    for (const follower of followers.values()) {
      // The old follower stays until the new one has all confirmed changes.
      follower.isRetiring = areLive && !desired.includes(follower.node);
      if (!follower.isRetiring || !areInSync || mayBeListed(ownership, follower.node)) continue;
      followers.delete(follower.node);
      this.#dismiss(slot, ownership, follower.node, slot.contents.history);
    }
    this.#prioritizeTransfers(ownership);
    confirmChanges(this.#context, ownership);
    return areInSync && followers.size === responding.length;
  }

  /** Sends `follow` to make a node a follower, or to restart its attempt. */
  follow(slot: SlotState, ownership: Ownership, node: string): Follower {
    const { now } = this.#context;
    const follower: Follower = {
      node,
      attempt: this.#context.nextAttempt(),
      phase: 'greeted',
      // Nothing is acknowledged yet, and the response to `follow` is outstanding from now on.
      acknowledgedNumber: -1,
      awaitedSince: now,
      isSilent: ownership.followers.get(node)?.isSilent ?? false,
      isRetiring: false,
      transfer: undefined,
    };
    ownership.followers.set(follower);
    this.#context.servingCheck.invalidate();
    ownership.reconciledRevision = undefined;
    this.#sendFollow(slot, ownership, follower);
    return follower;
  }

  /**
   * Handles `holding`, in which a node reports its history. Returns false if it has changes that this owner is missing:
   * the slot then needs a new term, which collects them.
   */
  onHolding(
    slot: SlotState,
    ownership: Ownership,
    from: string,
    message: { attempt: number; history: History },
  ): boolean {
    const { attempt, history } = message;
    const ownHistory = slot.contents.history;
    const follower = ownership.followers.get(from);
    const isCovered = ownHistory.covers(history);
    const isAccountedFor = !needsNewTerm(ownership, ownHistory, from, history);
    if (follower === undefined) {
      if (isAccountedFor) this.#onUnsolicitedHolding(slot, ownership, from, history);
      return isAccountedFor;
    }
    // Attempt 0 marks a report that the node sent on its own. From a live follower it means that the node no longer
    // follows this owner, so its replication restarts.
    if (attempt === 0 && follower.phase === 'live') this.follow(slot, ownership, from);
    if (!isAccountedFor || follower.attempt !== attempt || follower.phase !== 'greeted') return isAccountedFor;
    if (history.equals(ownHistory)) this.#sendEmptyTransfer(slot, follower);
    // Skip the records that the follower already has. Send everything if it has changes that the owner does not have,
    // or if an earlier transfer has failed.
    else this.#sendRecords(slot, ownership, follower, isCovered && !ownership.hasTransferFailed ? history : noHistory);
    return true;
  }

  /** Handles `held`: a follower has all changes up to a number. */
  onHeld(slot: SlotState, ownership: Ownership, from: string, message: { attempt: number; number: number }): void {
    const follower = ownership.followers.get(from);
    if (follower?.attempt !== message.attempt) return;
    follower.phase = 'live';
    follower.isSilent = false;
    follower.acknowledgedNumber = Math.max(follower.acknowledgedNumber, message.number);
    follower.awaitedSince = follower.acknowledgedNumber < slot.contents.number ? this.#context.now : undefined;
    confirmChanges(this.#context, ownership);
  }

  #sendChanges({ index, contents }: SlotState, follower: Follower, changes: readonly KeyChange[]): void {
    if (follower.phase === 'live') follower.awaitedSince ??= Math.floor(this.#context.now);
    else if (follower.phase !== 'loading') return;
    const from = contents.number - changes.length + 1;
    this.#context.effects.send(follower.node, {
      kind: 'change',
      slot: index,
      attempt: follower.attempt,
      from,
      changes,
    });
  }

  /**
   * Handles `holding` from a node that has records of the slot but is not a follower. It may delete them once the slot
   * is fully replicated.
   */
  #onUnsolicitedHolding(slot: SlotState, ownership: Ownership, from: string, history: History): void {
    // A node that has just returned may get the slot soon. If it keeps its old records, it needs only what changed.
    if (this.#context.ranking.isNew(from) || mayBeListed(ownership, from)) return;
    const isReconciled = ownership.reconciledRevision === this.#context.revision;
    if (isReconciled && isFullyReplicated(this.#context, ownership)) this.#dismiss(slot, ownership, from, history);
  }

  /**
   * The nodes that should be followers: the next owner, the best ranked nodes for the replicas, and a spare for each
   * silent one.
   */
  #desiredFollowers(slot: SlotState, { followers }: Ownership): readonly string[] {
    const { ranking, settings, self, limits } = this.#context;
    const preferredOwner = ranking.firstOf(slot.index);
    const desiredNodes = preferredOwner === undefined || preferredOwner === self ? [] : [preferredOwner];
    if (settings.copies === 1) return desiredNodes;
    let missing = this.#context.followersWanted;
    for (const { name } of ranking.followersOf(slot.index, self).slice(0, missing + limits.sparesMax)) {
      // The nodes that count as no replica come last.
      if (!this.#context.isReplicaNode(name)) break;
      if (name !== preferredOwner) desiredNodes.push(name);
      if (followers.get(name)?.isSilent !== true) missing -= 1;
      if (missing === 0) break;
    }
    return desiredNodes;
  }

  /** Marks a follower as silent if its response is overdue, and then repeats `follow` or restarts its attempt. */
  #checkSilence(slot: SlotState, ownership: Ownership, follower: Follower): void {
    const { now, limits, effects } = this.#context;
    const outstandingMs = now - (follower.awaitedSince ?? now);
    // A follower that is getting a transfer owes no response until the last chunk. If changes are waiting for it, judge
    // it by how long it takes to acknowledge chunks instead.
    const areChangesWaitingForTransfer = follower.transfer !== undefined && ownership.pendingConfirmations.length > 0;
    if ((areChangesWaitingForTransfer ? this.#transfers.silenceMsOf(follower.node) : outstandingMs) < limits.silentMs) {
      return;
    }
    // A background slot is empty and has no call waiting. Its messages queue behind those of thousands of others, so
    // its follower gets more time.
    if (
      outstandingMs < limits.slowRetryMs &&
      ownership.pendingConfirmations.length === 0 &&
      this.#context.isBackground(slot)
    ) {
      return;
    }
    if (!follower.isSilent) effects.count('copy-silent');
    follower.isSilent = true;
    if (follower.phase === 'greeted') {
      follower.awaitedSince = now;
      this.#sendFollow(slot, ownership, follower);
    } else if (outstandingMs >= limits.restartMs) {
      ownership.hasTransferFailed ||= follower.phase === 'loading';
      this.follow(slot, ownership, follower.node);
    }
  }

  #sendFollow({ index }: SlotState, { term }: Ownership, { node, attempt }: Follower): void {
    this.#context.effects.send(node, { kind: 'follow', slot: index, term, attempt });
  }

  /** Sends an empty transfer, with which a follower that is already up to date keeps its records. */
  #sendEmptyTransfer(slot: SlotState, follower: Follower): void {
    const { number, history } = slot.contents;
    follower.phase = 'loading';
    follower.awaitedSince = this.#context.now;
    const chunk = { slot: slot.index, attempt: follower.attempt, index: 0, number, records: [], unchanged: [] };
    this.#context.effects.send(follower.node, { kind: 'records', ...chunk, history, keep: true });
  }

  #sendRecords(slot: SlotState, ownership: Ownership, follower: Follower, receiverHistory: History): void {
    const { node, attempt } = follower;
    const isCurrent = (): boolean => slot.ownership?.followers.get(node) === follower;
    const onSent = (isLast: boolean): void => {
      follower.phase = 'loading';
      if (!isLast) return;
      follower.awaitedSince = this.#context.now;
      follower.transfer = undefined;
    };
    follower.phase = 'queued';
    follower.awaitedSince = undefined;
    follower.transfer = { slot, to: node, attempt, receiverHistory, isCurrent, onSent };
    this.#transfers.add(follower.transfer, 'move');
    this.#prioritizeTransfers(ownership);
  }

  /** Raises the priority of the slot's transfers if no follower is ready to acknowledge changes. */
  #prioritizeTransfers({ followers, pendingConfirmations }: Ownership): void {
    if (this.#context.settings.copies === 1) return;
    for (const { phase, transfer, isSilent } of followers.values()) {
      if (phase !== 'greeted' && transfer === undefined && !isSilent) return;
    }
    for (const { transfer } of followers.values()) {
      if (transfer !== undefined) {
        this.#transfers.raise(transfer, pendingConfirmations.length > 0 ? 'awaited' : 'repair');
      }
    }
  }

  /** Sends `forget`, which lets a node delete its records, once they are stored on this node. */
  #dismiss(slot: SlotState, ownership: Ownership, node: string, history: History): void {
    invariant(!mayBeListed(ownership, node), 'that a replica keeps its records while the registry may list it');
    const { term } = ownership;
    const { effects } = this.#context;
    const attempt = this.#context.nextAttempt();
    effects.whenStored(() => effects.send(node, { kind: 'forget', slot: slot.index, term, attempt, history }));
  }
}

/** True if a node has changes that the owner is missing. */
function needsNewTerm(
  { strict, historiesAtTakeover }: Ownership,
  ownHistory: History,
  node: string,
  history: History,
): boolean {
  // A strict slot takes over from a replica with all confirmed changes, so a change that the owner is missing was never
  // confirmed.
  if (strict !== undefined) return false;
  // The owner began its term without the records of earlier owners, and its history is marked as partial. This node has
  // those records, or shows that there were none, so a new term can clear the mark.
  if (completes(history, ownHistory) && historiesAtTakeover.get(node)?.newest === undefined) return true;
  // The node has changes that the owner lacks. If it reported the same history at the takeover, they were considered
  // then, and another term would gain nothing.
  return !ownHistory.covers(history) && historiesAtTakeover.get(node)?.equals(history) !== true;
}

/** True if the registry may list the node as a replica. */
function mayBeListed({ strict }: Ownership, node: string): boolean {
  return strict !== undefined && (!isListed(strict) || strict.claim.holders.includes(node));
}

import { must } from '../../../base/assert.ts';
import type { MonotonicMs } from '../../../base/clock.ts';
import type { RateLimit } from '../../../base/time/rate-limit.ts';
import { BackgroundMoves } from './background-moves.ts';
import { confirmChanges, isFullyReplicated } from './confirmations.ts';
import { Replicator } from './replicator.ts';
import { Followings } from './following.ts';
import { Handovers } from './handovers.ts';
import { noHistory } from './history.ts';
import { updateReplicaList, renewClaim } from './replica-list.ts';
import type { KeyChange, RecordsMessage, SlotMessage } from './placement-messages.ts';
import { type Candidate, Ranking } from './ranking.ts';
import type { RoleContext } from './role-context.ts';
import type { Ownership, SlotState, WaitingChange } from './slot-state.ts';
import { StepBudget } from './step-budget.ts';
import { TakeoverScheduler } from './takeover-scheduler.ts';
import { Takeovers } from './takeovers.ts';
import { compareTerms, type Term } from './term.ts';
import { Transfers } from './transfers.ts';

/**
 * The state machine of one role on one node: which slots it owns, who replicates them, and where they should move. A
 * *role* is one kind of keys, such as the objects of one type, and a *slot* is a group of them that moves as a whole. A
 * *term* is one node's period of owning a slot. A *strict* role also records each owner as a *claim* in the registry
 * (`context.ledger`).
 *
 * The machine reads no clock and does no I/O. The driver (`HostedRole`, through `PlacementMachine`) passes in ticks,
 * messages, writes and changes of the nodes.
 *
 * Each slot is idle, being taken over (`Takeovers`), owned (`Replicator`, `Handovers`) or followed (`Followings`); see
 * `SlotState`. This class dispatches the inputs to those parts, and reconciles each slot: `#reconcile` does the next
 * step that the slot needs, and leaves it due until it needs nothing more. A tick visits only the due slots, unless an
 * input affects the whole role or the periodic full scan is due. Bulk work after a change of the nodes is throttled, so
 * that calls do not wait behind it.
 *
 * Invariants:
 * - A slot has at most one of `takeover`, `ownership` and `following`.
 * - An owner releases its slot when another node owns it in a later term, or when its lease is over.
 */
export class RoleMachine {
  readonly context: RoleContext;
  readonly #takeovers: Takeovers;
  readonly #transfers: Transfers;
  readonly #replicator: Replicator;
  readonly #followings: Followings;
  readonly #handovers: Handovers;
  readonly #takeoverScheduler: TakeoverScheduler;
  readonly #backgroundMoves: BackgroundMoves;
  readonly #stepBudget = new StepBudget(() => this.context.effects.paused());
  /**
   * Slots that had an input since the last tick, or are waiting for something. Unless the whole role is affected, a
   * tick visits only these. Each has `isDue` set.
   */
  #due: SlotState[] = [];
  /** The revision of the owner directory whose changes the last tick has seen. */
  #directoryRevision = 0;
  /** The registry session at the last full scan. A different one causes another scan. */
  #session: string | undefined;
  /**
   * True if a slot waits until this node may own slots (`mayOwn`), for example for its registry session. Such slots are
   * not due, and one full scan finds them when the wait ends.
   */
  #hasBlockedSlots = false;
  /** The role's settings at the last `setCandidates`, as JSON, to detect a change. */
  #lastSettingsJson = '';

  constructor(context: RoleContext, transferRateLimit: RateLimit) {
    this.context = context;
    this.#takeovers = new Takeovers(context, (slot, ownership) => {
      this.#replicator.begin(slot, ownership);
      context.effects.loaded(slot.index);
      this.#reconcile(slot);
    });
    this.#transfers = new Transfers(context, transferRateLimit, this.#stepBudget);
    this.#replicator = new Replicator(context, this.#transfers);
    this.#followings = new Followings(context);
    this.#handovers = new Handovers(context);
    this.#takeoverScheduler = new TakeoverScheduler(context, this.#stepBudget, (slot) => this.#reconcile(slot));
    this.#backgroundMoves = new BackgroundMoves(context, (slot) => this.#reconcile(slot));
  }

  /** True if the last tick left nothing to do. */
  get isIdle(): boolean {
    const { now, idleUntil } = this.context;
    const hasWaitingSlots = this.#due.length > 0 || this.#hasBlockedSlots;
    return now < idleUntil && !hasWaitingSlots && this.#transfers.isIdle && this.#backgroundMoves.isIdle;
  }

  /** Sets the nodes that can own slots, and runs a tick. */
  setCandidates(candidates: readonly Candidate[], now: MonotonicMs): void {
    const { context } = this;
    const isSame = context.ranking.matches(candidates);
    const settings = JSON.stringify(context.settings);
    if (!isSame) context.ranking = new Ranking(candidates);
    // Most updates from other nodes change neither ranking nor settings, so the slots need not be reconciled again.
    // Strict slots always must be, because they also depend on each node's epoch (which changes at a restart) and
    // announced status.
    if (isSame && settings === this.#lastSettingsJson && context.ledger === undefined) context.stayAwake(now);
    else this.invalidateAllSlots(now);
    this.#lastSettingsJson = settings;
    // Ranking the nodes for every slot makes this tick expensive, so it starts only a fifth of the usual number of new
    // followers.
    this.tick(now, context.limits.startsMax / 5);
  }

  /** Makes the next tick reconcile all slots again, because something that they depend on has changed. */
  invalidateAllSlots(now: MonotonicMs): void {
    this.context.wake(now);
    this.context.revision += 1;
  }

  /**
   * Sets the degraded (slow or recently cut off) nodes of a strict role. If every node is needed as a replica, a
   * degraded one stays a follower, but confirmations do not wait for it. If there are more nodes than replicas, nothing
   * is set here: the ranking then moves the replicas to healthy nodes, and no slot has fewer of them meanwhile.
   */
  setDegradedNodes(nodes: readonly string[], now: MonotonicMs): void {
    const { ranking, settings, self } = this.context;
    const degraded =
      ranking.durableCount > settings.copies
        ? undefined
        : nodes.find((node) => node !== self && !ranking.isVolatile(node));
    if (degraded === this.context.degradedFollower) return;
    this.context.degradedFollower = degraded;
    this.invalidateAllSlots(now);
  }

  /** Sets the nodes that a strict role avoids because they are starved of CPU time. */
  setStarvedNodes(nodes: readonly string[], now: MonotonicMs): void {
    const { starvedNodes } = this.context;
    if (nodes.length === starvedNodes.length && nodes.every((node) => starvedNodes.includes(node))) return;
    this.context.starvedNodes = nodes;
    this.invalidateAllSlots(now);
  }

  /** The role has become strict, or has ceased to be. Each owned slot begins a new term. */
  modeChanged(now: MonotonicMs): void {
    this.invalidateAllSlots(now);
    for (const slot of this.context.slots) {
      slot.takeover = undefined;
      if (slot.ownership !== undefined) this.#handovers.renew(slot, slot.ownership);
    }
  }

  /**
   * Called ten times a second, unless the role is idle. It visits only the slots that had an input, or may be due.
   * `startsMax` limits how many slots get new followers in this tick.
   */
  tick(now: MonotonicMs, startsMax: number = this.context.limits.startsMax): void {
    const { context } = this;
    context.now = now;
    if (context.ledger === undefined || context.ledger.session !== undefined) context.sessionGap.end();
    else context.sessionGap.continue(context.otherNodes, now);
    if (context.starvedNodes.includes(context.self)) this.#releaseUnserved();
    this.#stepBudget.beginStep();
    this.#transfers.tick();
    this.#handovers.tick();
    this.#takeoverScheduler.tick();
    const slots = this.#takeDue();
    const urgent = this.#queueBackground(slots);
    // After a node has joined, thousands of slots need new followers. Calls would be delayed if all of them started in
    // one tick. A leaving node has no time to spread them out.
    if (context.ranking.has(context.self)) this.#reconcileThrottled(urgent, startsMax);
    else this.#reconcileNonEmptyFirst(urgent);
    this.#backgroundMoves.tick();
    this.#takeoverScheduler.proceed();
    // If the compaction of the record memory has more steps to do, keep the role from becoming idle.
    if (slots.length > 0 && context.memory.compact(context.slots)) context.idleUntil = 0;
  }

  /**
   * Continues the work after the effect `paused`. Slots without an owner come first, because calls are waiting for
   * them.
   */
  proceed(now: MonotonicMs): void {
    this.context.stayAwake(now);
    this.#stepBudget.beginStep();
    this.#takeoverScheduler.proceed();
    this.#transfers.tick();
  }

  /** Exempts a slot from throttling, because a call is waiting for it. */
  prioritize(slot: SlotState): void {
    this.context.throttle.prioritize(slot.index);
    this.#markDue(slot);
  }

  /**
   * Called when a call arrives at a leaving node. If the slot can be handed over now, it is, and the call runs on the
   * next owner.
   */
  expediteHandover(index: number, now: MonotonicMs): void {
    const { context } = this;
    const slot = context.slots[index];
    if (slot === undefined || context.isClosing) return;
    context.stayAwake(now);
    this.#markDue(slot);
    this.#handovers.expedite(slot);
  }

  /**
   * Releases all slots, because this node had no lease for so long that others may own them. Takeovers in progress end
   * too, because the promises that they have collected (to accept no older term) are void.
   */
  leaseOver(now: MonotonicMs): void {
    if (!this.context.settings.lease) return;
    this.context.wake(now);
    for (const slot of this.context.slots) {
      slot.takeover = undefined;
      if (slot.ownership === undefined) continue;
      // This node has not failed, so the state that it has only in memory must reach the next term.
      if (slot.ownership.strict === undefined) this.context.effects.flush?.(slot.index);
      // This node tries to take the slot again whatever its rank, and its unconfirmed changes wait for that term.
      slot.carriedOverChanges = slot.ownership.pendingConfirmations.splice(0);
      slot.takesOverAtAnyRank = true;
      this.#releaseAsLost(slot, slot.ownership);
    }
  }

  /**
   * Releases all slots immediately, because this node's disk is failing and a handover would wait forever. The next
   * owners collect the records from its memory.
   */
  standBy(now: MonotonicMs): void {
    this.context.wake(now);
    this.context.isStandingBy = true;
    for (const slot of this.context.slots) {
      this.#takeovers.stop(slot);
      if (slot.ownership !== undefined) this.#releaseAsLost(slot, slot.ownership);
    }
  }

  /** Called when a node has left the role, failed, or restarted. */
  nodeGone(node: string, now: MonotonicMs): void {
    this.context.wake(now);
    this.context.revision += 1;
    this.context.servingCheck.invalidate();
    this.#transfers.reset(node);
    for (const slot of this.context.slots) {
      slot.ownership?.followers.delete(node);
      if (slot.presumedOwner === node) slot.presumedOwner = undefined;
      if (slot.following?.owner === node) {
        // The owner is gone, so report this node's records to the next owner without delay.
        slot.following = undefined;
        slot.nextReportAt = 0;
      }
      this.#takeovers.nodeGone(slot, node);
    }
  }

  /** There is a new link to a node, so messages that were in flight on the old one may be lost. */
  reconnected(node: string, now: MonotonicMs): void {
    this.context.wake(now);
    this.#transfers.reset(node);
    for (const slot of this.context.slots) {
      const { ownership } = slot;
      if (ownership?.followers.has(node) === true) this.#replicator.follow(slot, ownership, node);
      if (slot.following?.owner === node) {
        slot.following.mayBeDismissed = true;
        slot.nextReportAt = 0;
      }
      // A background slot repeats its takeover request (`ask`) only rarely, so have it sent again now.
      if (this.context.isBackground(slot)) slot.takeover?.askedAt.delete(node);
    }
  }

  /** True if this node owns the slot and may respond to its calls now. */
  isServing(index: number, now: MonotonicMs): boolean {
    const ownership = this.context.slots[index]?.ownership;
    return ownership !== undefined && this.context.isExclusiveOwner(ownership, now);
  }

  /** The other node that owns a slot, or is about to. */
  findOwner(index: number): string | undefined {
    return this.context.directory.ownerOf(index)?.node ?? this.context.slots[index]?.presumedOwner;
  }

  /**
   * Changes records of an owned slot; the values are copied. `done` gets the number of replicas when the changes are
   * confirmed, or `undefined` if the slot is lost first.
   */
  write(index: number, changes: readonly KeyChange[], done: WaitingChange['done'], now: MonotonicMs): void {
    const { slots, memory, effects } = this.context;
    this.context.now = now;
    const slot = slots[index];
    if (slot?.ownership === undefined) {
      done(undefined);
      return;
    }
    effects.woken?.();
    this.#markDue(slot);
    for (const { key, value } of changes) {
      slot.contents.change(key, value, memory);
      effects.changed(slot, key);
    }
    const { ownership } = slot;
    this.#replicator.change(slot, ownership, changes, done);
    if (ownership.followers.size === 0 && ownership.reconciledRevision !== this.context.revision) {
      this.#replicator.reconcile(slot, ownership);
    }
  }

  /**
   * Calls `done` when everything that can be read now is confirmed. Returns true if no wait is needed; then `done` is
   * not called.
   */
  whenConfirmed(index: number, done: WaitingChange['done']): boolean {
    const slot = this.context.slots[index];
    if (slot?.ownership === undefined) done(undefined);
    else if (this.isConfirmed(index)) return true;
    else this.#replicator.whenConfirmed(slot, slot.ownership, done);
    return false;
  }

  /** True if a response may reveal the records of an owned slot without waiting. */
  isConfirmed(index: number): boolean {
    const { slots, settings, ledger } = this.context;
    const slot = slots[index];
    if (slot?.ownership === undefined) return false;
    // A role that is not strict and uses no lease has opted for reads that do not wait for confirmations.
    return slot.ownership.confirmed >= slot.contents.number || (!settings.lease && ledger === undefined);
  }

  /** Called by the driver after the effect `drain`, when no call of the slot is running any more. */
  drained(index: number, now: MonotonicMs): void {
    this.context.stayAwake(now);
    const slot = this.context.slots[index];
    if (slot?.ownership?.handover === undefined) return;
    slot.ownership.handover.isDrained = true;
    this.#reconcile(slot);
  }

  /**
   * Handles a message about a slot. `change` carries the owner's changes to a follower, `held` acknowledges them, and
   * `holding` reports which changes a node has. All other kinds belong to takeovers, handovers and transfers.
   */
  receive(from: string, message: SlotMessage, now: MonotonicMs): void {
    const slot = this.context.slots[message.slot];
    if (slot === undefined) return;
    this.context.now = now;
    this.#markDue(slot);
    const { following, ownership } = slot;
    if (message.kind === 'change') {
      if (following?.owner !== from || following.attempt !== message.attempt) return;
      this.#followings.onChange(slot, following, message.from, message.changes);
    } else if (message.kind === 'held') {
      if (ownership === undefined) return;
      this.#replicator.onHeld(slot, ownership, from, message);
      if (ownership.reconciledRevision !== this.context.revision) this.#reconcile(slot);
    } else if (message.kind === 'holding') {
      // Followers send `holding` periodically, which must not keep an idle node awake.
      if (ownership === undefined || this.#replicator.onHolding(slot, ownership, from, message)) return;
      this.#handovers.renew(slot, ownership);
    } else {
      this.context.stayAwake(now);
      this.#receiveControlMessage(slot, from, message);
      this.#takeoverScheduler.received(slot);
    }
    this.#backgroundMoves.received(slot);
  }

  #receiveControlMessage(
    slot: SlotState,
    from: string,
    message: Exclude<SlotMessage, { kind: 'change' | 'held' | 'holding' }>,
  ): void {
    switch (message.kind) {
      case 'ask':
        this.#takeovers.onAsk(slot, from, message.term);
        this.#handovers.ended(slot);
        return;
      case 'promise':
        this.#takeovers.onPromise(slot, from, message.term, message.history);
        return;
      case 'wait':
        this.#takeovers.onWait(slot);
        return;
      case 'mine':
        this.#takeovers.onMine(slot, message.term);
        return;
      case 'refused':
        this.#onRefused(slot, message.term);
        return;
      case 'oust':
        this.#takeovers.onOust(slot, from, message);
        return;
      case 'ousted':
        this.#takeovers.onOusted(slot, message.term);
        return;
      case 'take':
        this.#onTake(slot);
        return;
      case 'want':
        this.prioritize(slot);
        return;
      case 'collect':
        this.#onCollect(slot, from, message.attempt);
        return;
      case 'records':
        this.#onRecords(slot, from, message);
        return;
      case 'got':
        this.#transfers.acknowledge(from, message);
        return;
      case 'follow':
        this.#onFollow(slot, from, message);
        return;
      case 'forget':
        this.#followings.onForget(slot, message);
    }
  }

  /**
   * Releases the slots that this starved node cannot serve, because it reads the grants of its leases too late. A
   * handover would take several such delays, whereas the others can take a released slot without a response.
   */
  #releaseUnserved(): void {
    const { context } = this;
    for (const slot of context.slots) {
      const { ownership } = slot;
      if (ownership?.strict === undefined || context.isExclusiveOwner(ownership, context.now)) continue;
      // This node stays first in rank if the others only hold replicas.
      if (context.ranking.firstOf(slot.index) !== context.self) this.#releaseAsLost(slot, ownership);
    }
  }

  /** Returns the slots that this tick must visit: the due ones, or all of them. */
  #takeDue(): readonly SlotState[] {
    const { slots, directory, ledger, limits, now, idleUntil } = this.context;
    for (const index of directory.changedSince(this.#directoryRevision)) this.#markDue(must(slots[index], 'a slot'));
    this.#directoryRevision = directory.revision;
    const due = this.#due;
    this.#due = [];
    for (const slot of due) slot.isDue = false;
    const isUnblocked = this.#hasBlockedSlots && this.context.mayOwn;
    if (now < idleUntil && this.#session === ledger?.session && !isUnblocked) return due;
    this.#hasBlockedSlots = false;
    this.#session = ledger?.session;
    this.context.idleUntil = now + limits.followerReportMs / 2;
    return slots;
  }

  #markDue(slot: SlotState): void {
    if (!slot.isDue) this.#due.push(slot);
    slot.isDue = true;
  }

  /** Reconciles a slot: does the step that it needs now. It stays due until it needs nothing more. */
  #reconcile(slot: SlotState): void {
    const isOwnedSlotDone = slot.ownership !== undefined && this.#reconcileOwned(slot, slot.ownership);
    if (!(slot.ownership === undefined ? this.#reconcileUnowned(slot) : isOwnedSlotDone)) this.#markDue(slot);
  }

  /** Queues the background slots (empty ones that no call waits for) whose work can wait, and returns the others. */
  #queueBackground(slots: readonly SlotState[]): readonly SlotState[] {
    // A node that leaves without a successor sends no messages for its slots, so there is nothing to batch.
    if (this.context.isClosing) return slots;
    const urgent: SlotState[] = [];
    for (const slot of slots) {
      if (this.context.isBackground(slot) && this.#mayDeferReconciling(slot)) this.#backgroundMoves.add(slot);
      else urgent.push(slot);
    }
    return urgent;
  }

  /**
   * Reconciles the slots, but limits how many of them get new followers in this tick; the rest stay due. The slots of
   * large strict roles count against `context.throttle`, and all others against `startsMax`. Slots whose work cannot
   * wait are never limited.
   */
  #reconcileThrottled(slots: readonly SlotState[], startsMax: number): void {
    const { context } = this;
    let starts = 0;
    for (const slot of slots) {
      const mayWait = this.#mayDeferReconciling(slot);
      const isThrottled = mayWait && context.isThrottled(slot.index);
      if (isThrottled ? !context.throttle.mayStart() : mayWait && starts >= startsMax) this.#markDue(slot);
      else this.#reconcile(slot);
      // Count only the slots that began replication work, which clears `reconciledRevision`.
      if (!mayWait || slot.ownership?.reconciledRevision !== undefined) continue;
      if (isThrottled) context.throttle.started();
      else starts += 1;
    }
  }

  #reconcileNonEmptyFirst(slots: readonly SlotState[]): void {
    const empty: SlotState[] = [];
    for (const slot of slots) {
      if (slot.contents.records.size === 0) empty.push(slot);
      else this.#reconcile(slot);
    }
    for (const slot of empty) this.#reconcile(slot);
  }

  /**
   * True if the work on an owned slot can wait for a later tick: it needed nothing until the nodes or settings changed,
   * and no change is waiting for its confirmation. A strict slot that has lost the right to serve must not wait, unless
   * it is throttled.
   */
  #mayDeferReconciling(slot: SlotState): boolean {
    const { ownership } = slot;
    if (ownership?.reconciledRevision === undefined || ownership.reconciledRevision === this.context.revision) {
      return false;
    }
    const mustServe = ownership.strict !== undefined && !this.context.isThrottled(slot.index);
    if (mustServe && !this.context.isExclusiveOwner(ownership, this.context.now)) return false;
    return ownership.pendingConfirmations.length === 0 && this.#isOwnershipValid(slot, ownership);
  }

  /** Reconciles an owned slot. Returns true if it needs no further visit. */
  #reconcileOwned(slot: SlotState, ownership: Ownership): boolean {
    const { context } = this;
    // A new term is needed if the role's strict mode has changed, or if the slot has waited too long for the records of
    // an earlier owner.
    if ((ownership.strict === undefined) !== (context.ledger === undefined) || context.isPartialExpired(slot)) {
      this.#handovers.renew(slot, ownership);
      this.#handovers.reconcile(slot, ownership);
      return false;
    }
    if (!this.#isOwnershipValid(slot, ownership)) {
      this.#renewOrLose(slot, ownership);
      return false;
    }
    const isConfirmed = ownership.confirmed >= slot.contents.number;
    const waitedMs = context.now - ownership.progressAt;
    const isOnTime = isConfirmed || (ownership.followers.size > 0 && waitedMs < context.limits.silentMs);
    if (ownership.reconciledRevision === context.revision && isOnTime) return isConfirmed;
    this.#failOverdue(ownership);
    const areReplicated = this.#replicator.reconcile(slot, ownership);
    const areListed = updateReplicaList(context, slot, ownership, (isWritten) =>
      this.#onListed(slot, ownership, isWritten),
    );
    const isReconciled =
      this.#handovers.reconcile(slot, ownership) && areReplicated && areListed && isFullyReplicated(context, ownership);
    ownership.reconciledRevision = isReconciled ? context.revision : undefined;
    return false;
  }

  #failOverdue({ progressAt, pendingConfirmations }: Ownership): void {
    const { now, limits, isLastToStop } = this.context;
    // The last node to leave gets no confirmation any more. Its changes stay in its data directory.
    const isOverdue = now - progressAt > limits.confirmMs || (isLastToStop && this.context.isClosing);
    if (isOverdue) for (const { done } of pendingConfirmations.splice(0)) done(undefined);
  }

  #onListed(slot: SlotState, ownership: Ownership, isWritten: boolean): void {
    if (!isWritten) {
      this.#releaseAsLost(slot, ownership);
      return;
    }
    if (ownership.handover === undefined) this.context.effects.resume(slot.index);
    this.#reconcile(slot);
  }

  /** False if another node has a later term, or if the session named in the claim of a strict slot has ended. */
  #isOwnershipValid(slot: SlotState, ownership: Ownership): boolean {
    const session = ownership.strict?.claim.session;
    const hasSession = session === undefined || session === this.#session || session === this.context.ledger?.session;
    return hasSession && !this.#isReplaced(slot, ownership);
  }

  /**
   * Handles an owned slot whose ownership is no longer valid. If only the registry session has ended, the slot
   * continues in the next session with its term, followers and pending changes.
   */
  #renewOrLose(slot: SlotState, ownership: Ownership): void {
    const { context } = this;
    const isRetained = context.ledger?.session !== undefined || context.sessionGap.keepsSlots(context.now);
    const isMoving = ownership.handover !== undefined || !context.ranking.has(context.self);
    // A running method must not outlast the session, and only releasing the slot aborts it.
    const isRunning = context.effects.isRunning?.(slot.index) === true;
    if (!isRetained || isMoving || isRunning || this.#isReplaced(slot, ownership)) {
      this.#releaseAsLost(slot, ownership);
      return;
    }
    this.#failOverdue(ownership);
    renewClaim(context, slot, ownership, (isWritten) => {
      if (!isWritten) {
        this.#releaseAsLost(slot, ownership);
        return;
      }
      confirmChanges(context, ownership);
      if (ownership.handover === undefined) context.effects.resume(slot.index);
    });
  }

  #isReplaced({ index }: SlotState, { term, strict }: Ownership): boolean {
    const { directory, self, view } = this.context;
    // This node's epoch (incarnation number) has changed since it claimed the slot. Other nodes recognize the owner by
    // the epoch in its claim, so they no longer regard this node as that owner.
    if (strict !== undefined && term.epoch !== view.self.epoch) return true;
    const other = directory.ownerOf(index);
    return (
      other !== undefined && (other.counter > term.counter || (other.counter === term.counter && other.node > self))
    );
  }

  /** Reconciles a slot that this node does not own. Returns true if it needs no further visit. */
  #reconcileUnowned(slot: SlotState): boolean {
    const { directory, ranking, self, now, limits } = this.context;
    if (slot.carriedOverChanges.length > 0 && now - slot.takeoverAt > limits.confirmMs) slot.failCarriedOverChanges();
    if (slot.takeover !== undefined) {
      this.#takeovers.advance(slot);
      return false;
    }
    const owner = directory.ownerOf(slot.index);
    if (owner === undefined || slot.takesOverAtAnyRank) {
      if (!slot.takesOverAtAnyRank && ranking.firstOf(slot.index) !== self) return true;
      if (this.context.mayOwn) return now >= slot.takeoverAt && this.#takeOver(slot);
      this.#hasBlockedSlots = true;
      // Changes that were carried over need the visits for their deadline.
      return slot.carriedOverChanges.length === 0;
    }
    if (slot.contents.isEmpty && slot.following === undefined) return true;
    this.#followings.reportRecords(slot, owner.node);
    return slot.following?.owner === owner.node;
  }

  /**
   * Starts a takeover if the limits allow it. Returns true if `TakeoverScheduler` has deferred the slot, so that it
   * need not stay due. Handovers have a limit of their own.
   */
  #takeOver(slot: SlotState): boolean {
    const { throttle, directory } = this.context;
    if (!slot.takesOverAtAnyRank && this.context.awaitsStartingPeers(slot.index)) return false;
    // A slot that never had an owner is not throttled, because at the first start no caller is being served yet.
    const isThrottled =
      !slot.takesOverAtAnyRank && directory.highestOf(slot.index) > 0 && this.context.isThrottled(slot.index);
    if ((isThrottled && !throttle.mayStart()) || !this.#takeovers.mayBegin(slot)) return false;
    if (!slot.takesOverAtAnyRank && !this.#takeoverScheduler.tryAdmit(slot)) return true;
    if (isThrottled) throttle.started();
    this.#takeovers.begin(slot);
    return false;
  }

  #releaseAsLost(slot: SlotState, ownership: Ownership): void {
    const { effects, now } = this.context;
    slot.ownership = undefined;
    slot.takeoverAt = now;
    slot.nextReportAt = 0;
    effects.count('lost');
    effects.released(slot.index, 'lost');
    for (const { done } of ownership.pendingConfirmations.splice(0)) done(undefined);
  }

  #onRefused(slot: SlotState, term: Term): void {
    this.#takeovers.onRefused(slot, term);
    const { ownership } = slot;
    // A follower has refused this owner, because it promised a later term to a node whose takeover then stopped on
    // finding this owner. Beginning an even later term makes the follower accept this node again.
    if (ownership !== undefined && compareTerms(ownership.term, term) < 0) this.#handovers.renew(slot, ownership);
  }

  /** Handles the message `take`, with which another node hands the slot to this one. */
  #onTake(slot: SlotState): void {
    const { isStandingBy, settings } = this.context;
    if (slot.ownership !== undefined || slot.takeover !== undefined || isStandingBy || settings.isCopyOnly === true) {
      return;
    }
    slot.takesOverAtAnyRank = true;
    slot.takeoverAt = this.context.now;
    this.#reconcile(slot);
  }

  /** Handles `collect`, with which the node that is taking the slot over requests this node's records. */
  #onCollect(slot: SlotState, from: string, attempt: number): void {
    const { promised, contents } = slot;
    if (slot.ownership !== undefined || promised?.node !== from) return;
    const isCurrent = (): boolean => slot.contents === contents && slot.promised?.counter === promised.counter;
    this.#transfers.add({ slot, to: from, attempt, receiverHistory: noHistory, isCurrent }, 'awaited');
  }

  #onRecords(slot: SlotState, from: string, message: RecordsMessage): void {
    const { following } = slot;
    const { attempt, index, keep } = message;
    // `got` acknowledges a chunk. A `keep` message has no records and needs no acknowledgement.
    if (!keep) this.context.effects.send(from, { kind: 'got', slot: slot.index, attempt, index });
    if (following?.owner === from && following.attempt === attempt) {
      this.#followings.onRecords(slot, following, message);
    } else this.#takeovers.onRecords(slot, from, message);
  }

  #onFollow(slot: SlotState, from: string, message: { readonly term: Term; readonly attempt: number }): void {
    const { effects, now } = this.context;
    if (slot.promised !== undefined && compareTerms(slot.promised, message.term) > 0) {
      effects.send(from, { kind: 'refused', slot: slot.index, term: slot.promised });
      return;
    }
    // Two owners meet after a partition. The state that this one has only in memory must be in the merge too.
    if (this.isServing(slot.index, now) && slot.ownership?.strict === undefined) effects.flush?.(slot.index);
    if (slot.ownership !== undefined) this.#releaseAsLost(slot, slot.ownership);
    this.#takeovers.stop(slot);
    this.#followings.begin(slot, from, message);
  }
}

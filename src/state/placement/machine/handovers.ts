import { invariant } from '../../../base/assert.ts';
import { isInSync, isListed } from './confirmations.ts';
import type { RoleContext } from './role-context.ts';
import type { Handover, Ownership, SlotState } from './slot-state.ts';

/** Handovers that share a concurrency limit. */
interface HandoverQueue {
  /** Slots that hold their calls back until the next owner sends `ask`, with the time when their handover began. */
  readonly running: Map<SlotState, number>;
  /** Slots whose next owner is in sync, and that wait until `running` is below its limit. */
  readonly ready: Set<SlotState>;
}

/**
 * Hands slots (groups of keys) over to the nodes that should own them, when a node has joined or this one is leaving.
 * `RoleMachine` calls it for owned slots. `ranking` orders the nodes for each slot, and the first one should own it. A
 * node that is leaving is not in the ranking.
 *
 * First the next owner becomes an in-sync follower. Then the slot is *drained*: new calls are held back, and running
 * ones end. The owner releases the slot and sends `take`. The next owner then starts its takeover, by sending `ask` to
 * all nodes.
 *
 * A node can also hand a slot to itself (`renew`), to begin a new *term* (period of ownership). It does so, for
 * example, when another node has records that it is missing, because a takeover collects the records of all nodes. The
 * handover's `to` is then `undefined`.
 */
export class Handovers {
  readonly #context: RoleContext;
  /** Slots with records have their own queue, so that they never wait behind the far more numerous empty ones. */
  readonly #nonEmpty: HandoverQueue = { running: new Map(), ready: new Set() };
  readonly #empty: HandoverQueue = { running: new Map(), ready: new Set() };

  constructor(context: RoleContext) {
    this.#context = context;
  }

  /**
   * Releases a slot so that this node takes it over again in a new term. This bypasses the queues, because calls would
   * otherwise see records that are known to be incomplete.
   */
  renew(slot: SlotState, ownership: Ownership): void {
    if (ownership.handover === undefined) this.#begin(slot, ownership, undefined);
    else ownership.handover.to = undefined;
  }

  /** Starts or continues the handover of a slot. Returns true if it needs none. */
  reconcile(slot: SlotState, ownership: Ownership): boolean {
    const { ranking, self, isClosing: isLeavingWithoutSuccessor } = this.#context;
    // This node is leaving, and too few others are left to take the slot. A renewal releases the slot without naming a
    // successor, and a node in this state does not take it again.
    if (isLeavingWithoutSuccessor) this.renew(slot, ownership);
    if (ownership.handover !== undefined) {
      this.#continue(slot, ownership, ownership.handover);
      return false;
    }
    if ((ranking.firstOf(slot.index) ?? self) === self) return true;
    const queue = slot.contents.records.size > 0 ? this.#nonEmpty : this.#empty;
    if (this.#findTarget(slot, ownership) !== undefined) queue.ready.add(slot);
    this.#startReady(queue);
    return false;
  }

  /** Begins the handover of a slot ahead of the queue, if the next owner is in sync. */
  expedite(slot: SlotState): void {
    this.#start(slot, this.#nonEmpty);
  }

  /**
   * Removes the slot from the running handovers, so that another can start. Called when the next owner sends `ask`, or
   * the handover has failed.
   */
  ended(slot: SlotState): void {
    if (this.#nonEmpty.running.delete(slot)) this.#startReady(this.#nonEmpty);
    if (this.#empty.running.delete(slot)) this.#startReady(this.#empty);
  }

  /**
   * Stops counting slow handovers against the limit, so that a long call or a lost `take` does not delay the other
   * slots.
   */
  tick(): void {
    const { now, limits } = this.#context;
    for (const { running } of [this.#nonEmpty, this.#empty]) {
      for (const [slot, startedAt] of running) if (now - startedAt > limits.retryMs) this.ended(slot);
    }
  }

  #startReady(queue: HandoverQueue): void {
    const { limits, ledger } = this.#context;
    // Empty slots get the higher limit, unless owners are recorded in the registry (`ledger`). Each handover then needs
    // a write there, even that of an empty slot.
    const max = queue === this.#empty && ledger === undefined ? limits.emptyHandoversMax : limits.handoversMax;
    for (const slot of queue.ready) {
      if (queue.running.size >= max) return;
      queue.ready.delete(slot);
      this.#start(slot, queue);
    }
  }

  #start(slot: SlotState, { running }: HandoverQueue): void {
    const { ownership } = slot;
    if (ownership === undefined || ownership.handover !== undefined) return;
    const to = this.#findTarget(slot, ownership);
    if (to === undefined) return;
    running.set(slot, this.#context.now);
    this.#begin(slot, ownership, to);
  }

  /** The node to hand a slot to: the first in rank, if it is in sync. An owner that is leaving skips silent nodes. */
  #findTarget(slot: SlotState, ownership: Ownership): string | undefined {
    const { ranking, self, now, view, settings } = this.#context;
    const { followers, strict } = ownership;
    // Wait after a failed handover. If the slot is strict, that is, recorded in the registry, also wait until the
    // registry lists its current replicas.
    if (now < ownership.handoverAt || (strict !== undefined && !isListed(strict))) return undefined;
    const isThisNodeStaying = ranking.has(self);
    const target = ranking
      .orderOf(slot.index)
      .find(
        ({ name, isCopyOnly }) => isCopyOnly !== true && (isThisNodeStaying || followers.get(name)?.isSilent !== true),
      );
    // A node that has just rejoined may not have the lease that an owner needs. It would not take the slot over, and no
    // node would serve the slot meanwhile.
    if (target === undefined || (settings.lease && view.mayHaveNoLease(target.name, now))) return undefined;
    // Calls are held back from here on, and must not wait for a transfer.
    return isInSync(ownership, followers.get(target.name)) ? target.name : undefined;
  }

  #begin(slot: SlotState, ownership: Ownership, to: string | undefined): void {
    invariant(to === undefined || isInSync(ownership, ownership.followers.get(to)), 'a next owner that is in sync');
    ownership.handover = { to, startedAt: this.#context.now, isDrained: false };
    ownership.reconciledRevision = undefined;
    this.#context.servingCheck.invalidate();
    this.#context.effects.drain(slot.index);
  }

  #continue(slot: SlotState, ownership: Ownership, { to, startedAt, isDrained }: Handover): void {
    const { now, limits, ranking, isClosing: isLeavingWithoutSuccessor, drainUntil } = this.#context;
    const hasTimedOut = now - startedAt > limits.handoverMs && now >= drainUntil;
    const isIdle = isDrained && ownership.pendingConfirmations.length === 0;
    if (to === undefined) {
      // A renewal carries unconfirmed changes over to the next term. A leaving node has no next term, so it waits until
      // they are confirmed.
      if (hasTimedOut || (isLeavingWithoutSuccessor ? isIdle : isDrained)) this.#release(slot, ownership, undefined);
      return;
    }
    const next = ownership.followers.get(to);
    if (hasTimedOut || next === undefined || next.isSilent || !ranking.has(to)) this.#abort(slot, ownership);
    else if (isIdle && next.acknowledgedNumber >= slot.contents.number) this.#release(slot, ownership, to);
  }

  #release(slot: SlotState, { pendingConfirmations, handover }: Ownership, to: string | undefined): void {
    const { effects, now, limits } = this.#context;
    invariant(
      to === undefined || pendingConfirmations.length === 0,
      'no unconfirmed change when another node takes the slot',
    );
    slot.ownership = undefined;
    // Unconfirmed changes are carried over to this node's next term, which may still confirm them.
    slot.carriedOverChanges = pendingConfirmations.splice(0);
    // To renew the term, take the slot over immediately. Otherwise give the next owner time to do so.
    slot.takeoverAt = to === undefined ? now : now + limits.backOffMs;
    slot.nextReportAt = now + limits.retryMs;
    slot.takesOverAtAnyRank = to === undefined;
    slot.presumedOwner = to;
    if (to !== undefined) {
      effects.count('handed-over');
      effects.send(to, { kind: 'take', slot: slot.index });
    }
    effects.released(slot.index, handover?.isDrained === true ? 'handed-over' : 'lost');
  }

  #abort(slot: SlotState, ownership: Ownership): void {
    const { effects, now, limits } = this.#context;
    ownership.handover = undefined;
    ownership.handoverAt = now + limits.backOffMs;
    effects.count('handover-failed');
    effects.resume(slot.index);
    this.ended(slot);
  }
}

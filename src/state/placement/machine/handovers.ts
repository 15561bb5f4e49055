import { invariant } from '../../../base/assert.js';
import { hasAll, isListed } from './confirmations.js';
import type { RoleContext } from './role-context.js';
import type { Handover, Ownership, SlotState } from './slot-state.js';

/** Handovers that share a limit. */
interface HandoverQueue {
  /** Slots that stand still until the next owner asks, with the time when they began. */
  readonly running: Map<SlotState, number>;
  readonly ready: Set<SlotState>;
}

/**
 * Gives slots to the nodes that should own them: the next owner becomes a complete replica first, then new calls are held back, running ones end, and
 * the next owner asks everybody. A slot for which other nodes have unknown records goes the same way, back to this node.
 */
export class Handovers {
  readonly #context: RoleContext;
  /** Slots with records never wait behind the empty ones, which are most. */
  readonly #filled: HandoverQueue = { running: new Map(), ready: new Set() };
  readonly #empty: HandoverQueue = { running: new Map(), ready: new Set() };

  constructor(context: RoleContext) {
    this.#context = context;
  }

  /** Begins a new term on this node. It does not queue, because calls would see records that are known to be incomplete. */
  renew(slot: SlotState, ownership: Ownership): void {
    if (ownership.handover === undefined) this.#begin(slot, ownership, undefined);
    else ownership.handover.to = undefined;
  }

  /** Starts or continues the handover of a slot. Returns true if it needs none. */
  care(slot: SlotState, ownership: Ownership): boolean {
    const { ranking, self, isClosing } = this.#context;
    if (isClosing) this.renew(slot, ownership);
    if (ownership.handover !== undefined) {
      this.#continue(slot, ownership, ownership.handover);
      return false;
    }
    if ((ranking.firstOf(slot.index) ?? self) === self) return true;
    const queue = slot.contents.records.size > 0 ? this.#filled : this.#empty;
    if (this.#findTarget(slot, ownership) !== undefined) queue.ready.add(slot);
    this.#startReady(queue);
    return false;
  }

  /** Begins the handover of a slot out of turn, if the next owner is ready. */
  hurry(slot: SlotState): void {
    this.#start(slot, this.#filled);
  }

  /** The next owner asks, or the slot was lost: another handover can begin. */
  ended(slot: SlotState): void {
    if (this.#filled.running.delete(slot)) this.#startReady(this.#filled);
    if (this.#empty.running.delete(slot)) this.#startReady(this.#empty);
  }

  /** A slot with a long call, or a lost `take`, must not delay the other slots. */
  tick(): void {
    const { now, limits } = this.#context;
    for (const { running } of [this.#filled, this.#empty]) {
      for (const [slot, startedAt] of running) if (now - startedAt > limits.askAgainMs) this.ended(slot);
    }
  }

  #startReady(queue: HandoverQueue): void {
    const { limits, ledger } = this.#context;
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

  /** The first node in rank, if it has the records. An owner that leaves also takes a later node instead of a silent one. */
  #findTarget(slot: SlotState, ownership: Ownership): string | undefined {
    const { ranking, self, now, view, settings } = this.#context;
    const { followers, strict } = ownership;
    if (now < ownership.handoverAt || (strict !== undefined && !isListed(strict))) return undefined;
    const stays = ranking.has(self);
    const target = ranking
      .orderOf(slot.index)
      .find(({ name, isCopyOnly }) => isCopyOnly !== true && (stays || followers.get(name)?.isSilent !== true));
    // Without a lease it would not ask for the slot, and nobody would serve meanwhile.
    if (target === undefined || (settings.lease && view.mayLackLease(target.name, now))) return undefined;
    // Calls are held back from here on, and must not wait for a transfer.
    return hasAll(ownership, followers.get(target.name)) ? target.name : undefined;
  }

  #begin(slot: SlotState, ownership: Ownership, to: string | undefined): void {
    invariant(to === undefined || hasAll(ownership, ownership.followers.get(to)), 'a next owner that is in sync');
    ownership.handover = { to, startedAt: this.#context.now, isDrained: false };
    ownership.quietSince = undefined;
    this.#context.effects.drain(slot.index);
  }

  #continue(slot: SlotState, ownership: Ownership, { to, startedAt, isDrained }: Handover): void {
    const { now, limits, ranking, isClosing, drainUntil } = this.#context;
    const isLate = now - startedAt > limits.handoverMs && now >= drainUntil;
    const isIdle = isDrained && ownership.waiting.length === 0;
    if (to === undefined) {
      if (isLate || (isClosing ? isIdle : isDrained)) this.#release(slot, ownership, undefined);
      return;
    }
    const next = ownership.followers.get(to);
    if (isLate || next === undefined || next.isSilent || !ranking.has(to)) this.#giveUp(slot, ownership);
    else if (isIdle && next.held >= slot.contents.number) this.#release(slot, ownership, to);
  }

  #release(slot: SlotState, { waiting, handover }: Ownership, to: string | undefined): void {
    const { effects, now, limits } = this.#context;
    invariant(to === undefined || waiting.length === 0, 'no unconfirmed change when another node takes the slot');
    slot.ownership = undefined;
    slot.carried = waiting.splice(0);
    slot.askAt = to === undefined ? now : now + limits.backOffMs;
    slot.offerAt = now + limits.askAgainMs;
    slot.isOffered = to === undefined;
    slot.givenTo = to;
    if (to !== undefined) {
      effects.count('handed-over');
      effects.send(to, { kind: 'take', slot: slot.index });
    }
    effects.released(slot.index, handover?.isDrained === true ? 'handed-over' : 'lost');
  }

  #giveUp(slot: SlotState, ownership: Ownership): void {
    const { effects, now, limits } = this.#context;
    ownership.handover = undefined;
    ownership.handoverAt = now + limits.backOffMs;
    effects.count('handover-failed');
    effects.resume(slot.index);
    this.ended(slot);
  }
}

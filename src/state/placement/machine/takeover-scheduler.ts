import type { RoleContext } from './role-context.ts';
import type { SlotState } from './slot-state.ts';
import { loneTakeoverRecords, type StepBudget, takeoverRecords } from './step-budget.ts';

/**
 * What a deferred takeover waits for:
 * - `step`: the next step of `StepBudget`, which splits bulk work into short steps;
 * - `answer`: the responses that end another background takeover, because too many are in progress.
 */
type DeferralReason = 'step' | 'answer';

/**
 * Paces the takeovers of slots (groups of keys) that have no owner, because thousands can lose theirs at once.
 * `RoleMachine` calls `tryAdmit` before it begins one. Two limits apply: the work in one step (`StepBudget`), and the
 * concurrent takeovers of *background* slots, which are empty and have no call waiting. The scheduler resumes at the
 * first deferred slot, so that no step scans all slots.
 */
export class TakeoverScheduler {
  readonly #context: RoleContext;
  readonly #stepBudget: StepBudget;
  readonly #reconcile: (slot: SlotState) => void;
  /** Background slots whose takeover is in progress. */
  readonly #inProgress = new Set<SlotState>();
  /** The lowest index of a deferred slot for each reason; infinite if there is none. */
  readonly #firstWaiting: Record<DeferralReason, number> = { step: Infinity, answer: Infinity };

  /** `reconcile` is called for a deferred slot that may be able to begin now. */
  constructor(context: RoleContext, step: StepBudget, reconcile: (slot: SlotState) => void) {
    this.#context = context;
    this.#stepBudget = step;
    this.#reconcile = reconcile;
  }

  /** Returns true if the takeover may begin now. Otherwise `reconcile` is called for the slot later. */
  tryAdmit(slot: SlotState): boolean {
    const { view, limits } = this.#context;
    const isAlone = view.present.size === 0;
    const isBackground = !isAlone && this.#context.isBackground(slot);
    if (isBackground && this.#inProgress.size >= limits.backgroundTakeoversMax) return this.#defer(slot, 'answer');
    if (!this.#stepBudget.mayWork()) return this.#defer(slot, 'step');
    this.#stepBudget.spend(isAlone ? loneTakeoverRecords : takeoverRecords);
    if (isBackground) this.#inProgress.add(slot);
    return true;
  }

  /** Forgets the takeovers that have ended without a message. */
  tick(): void {
    for (const slot of this.#inProgress) if (slot.takeover === undefined) this.#inProgress.delete(slot);
  }

  /** Resumes the deferred slots when a new step has begun. */
  proceed(): void {
    this.#resume('step');
    this.#resume('answer');
  }

  /**
   * Called after a message for a slot. If the message has ended a background takeover, the next deferred one may take
   * its place. The cost of the ended takeover is refunded to the step's budget, so that its successor need not wait for
   * the next step.
   */
  received(slot: SlotState): void {
    if (slot.takeover !== undefined || !this.#inProgress.delete(slot) || this.#firstWaiting.answer === Infinity) return;
    this.#stepBudget.spend(-takeoverRecords);
    this.#resume('answer');
  }

  #defer({ index }: SlotState, reason: DeferralReason): false {
    this.#firstWaiting[reason] = Math.min(index, this.#firstWaiting[reason]);
    return false;
  }

  #resume(reason: DeferralReason): void {
    const { slots, directory } = this.#context;
    const firstWaiting = this.#firstWaiting;
    const from = firstWaiting[reason];
    firstWaiting[reason] = Infinity;
    // Stop when a slot is deferred again for the same reason, which sets `first[reason]`.
    for (let index = from; firstWaiting[reason] === Infinity; index += 1) {
      const slot = slots[index];
      if (slot === undefined) return;
      // Only a slot with no owner and no takeover in progress can be waiting.
      if ((slot.ownership ?? slot.takeover ?? directory.ownerOf(index)) === undefined) this.#reconcile(slot);
      // The budget is used up, so the next step continues from there.
      if (firstWaiting.step <= index) return;
    }
  }
}

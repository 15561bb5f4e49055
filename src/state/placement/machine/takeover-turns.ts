import type { RoleContext } from './role-context.js';
import type { SlotState } from './slot-state.js';
import { loneTakeoverRecords, type StepBudget, takeoverRecords } from './step-budget.js';

/** What a takeover waits for: the next step, or the answer to a question for a background slot. */
type Awaited = 'step' | 'answer';

/** Says when a slot without an owner may be asked for. It goes on where it has stopped, so that no step looks at all slots. */
export class TakeoverTurns {
  readonly #context: RoleContext;
  readonly #step: StepBudget;
  readonly #care: (slot: SlotState) => void;
  /** Background slots with an open question. */
  readonly #asking = new Set<SlotState>();
  readonly #firstWaiting: Record<Awaited, number> = { step: Infinity, answer: Infinity };

  /** `care` is called for a slot that may have its turn now. */
  constructor(context: RoleContext, step: StepBudget, care: (slot: SlotState) => void) {
    this.#context = context;
    this.#step = step;
    this.#care = care;
  }

  /** Returns true if the takeover may begin now. Otherwise `care` is called for the slot when it may have its turn. */
  take(slot: SlotState): boolean {
    const { view, limits } = this.#context;
    const isAlone = view.present.size === 0;
    const isBackground = !isAlone && this.#context.isBackground(slot);
    if (isBackground && this.#asking.size >= limits.backgroundQuestionsMax) return this.#refuse(slot, 'answer');
    if (!this.#step.mayWork()) return this.#refuse(slot, 'step');
    this.#step.spend(isAlone ? loneTakeoverRecords : takeoverRecords);
    if (isBackground) this.#asking.add(slot);
    return true;
  }

  /** A question can also end without a message. */
  tick(): void {
    for (const slot of this.#asking) if (slot.question === undefined) this.#asking.delete(slot);
  }

  /** A new step has begun. */
  proceed(): void {
    this.#resume('step');
    this.#resume('answer');
  }

  /** If a message has ended the question for a slot, the next one takes its place, and its share of a step. */
  received(slot: SlotState): void {
    if (slot.question !== undefined || !this.#asking.delete(slot) || this.#firstWaiting.answer === Infinity) return;
    this.#step.spend(-takeoverRecords);
    this.#resume('answer');
  }

  #refuse({ index }: SlotState, awaited: Awaited): false {
    this.#firstWaiting[awaited] = Math.min(index, this.#firstWaiting[awaited]);
    return false;
  }

  #resume(awaited: Awaited): void {
    const { slots, directory } = this.#context;
    const first = this.#firstWaiting;
    const from = first[awaited];
    first[awaited] = Infinity;
    for (let index = from; first[awaited] === Infinity; index += 1) {
      const slot = slots[index];
      if (slot === undefined) return;
      if ((slot.ownership ?? slot.question ?? directory.ownerOf(index)) === undefined) this.#care(slot);
      // The next step goes on from there.
      if (first.step <= index) return;
    }
  }
}

import type { RoleContext } from './role-context.js';
import type { SlotState } from './slot-state.js';

/**
 * Gives background slots their new follower or owner in batches after the nodes have changed. Leases and changes share a channel with
 * their messages. Behind thousands of them, a node that is short of CPU gets no lease in time and answers no call. No tick looks at the slots that wait.
 */
export class BackgroundMoves {
  readonly #context: RoleContext;
  readonly #care: (slot: SlotState) => void;
  readonly #waiting = new Set<SlotState>();
  readonly #running = new Set<SlotState>();
  /** When the running batch began. */
  #startedAt = Number.NEGATIVE_INFINITY;
  /** A batch waits for a silent node. Then each tick begins one, so that it does not hold up the other slots. */
  #isStuck = false;

  /** `care` is called for a slot that has its turn. */
  constructor(context: RoleContext, care: (slot: SlotState) => void) {
    this.#context = context;
    this.#care = care;
  }

  get isIdle(): boolean {
    return this.#waiting.size === 0;
  }

  add(slot: SlotState): void {
    this.#waiting.add(slot);
  }

  tick(): void {
    const { now, limits } = this.#context;
    for (const slot of this.#running) if (this.#isDone(slot)) this.#running.delete(slot);
    this.#isStuck ||= this.#running.size > 0 && now - this.#startedAt > limits.askBehindMs;
    if (this.#isStuck || this.#running.size === 0) this.#startBatch();
    if (this.#waiting.size === 0) this.#isStuck = false;
  }

  /** A message may end the last move of a batch. */
  received(slot: SlotState): void {
    if (this.#waiting.size === 0 || !this.#running.has(slot) || !this.#isDone(slot)) return;
    this.#running.delete(slot);
    if (this.#running.size === 0) this.#startBatch();
  }

  /** The slots of a batch share their messages and writes. */
  #startBatch(): void {
    const { now, limits } = this.#context;
    this.#running.clear();
    this.#startedAt = now;
    for (const slot of this.#waiting) {
      if (this.#running.size >= limits.backgroundMovesMax) return;
      this.#waiting.delete(slot);
      if (slot.ownership === undefined) continue;
      this.#care(slot);
      if (!this.#isDone(slot)) this.#running.add(slot);
    }
  }

  /** True if the slot is in order here, its next owner has begun, or calls use it now. */
  #isDone(slot: SlotState): boolean {
    const { ownership, following, contents } = slot;
    if (!this.#context.isBackground(slot)) return true;
    return ownership === undefined ? following !== undefined || contents.isEmpty : ownership.quietSince !== undefined;
  }
}

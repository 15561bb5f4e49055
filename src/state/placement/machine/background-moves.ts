import type { RoleContext } from './role-context.ts';
import type { SlotState } from './slot-state.ts';

/**
 * Gives background slots their new follower or owner in batches, after nodes have joined or left. A *slot* is a group
 * of keys with one owner node. A *background* slot is one of thousands of empty ones that no call is waiting for.
 *
 * The messages that move these slots share a channel with replicated changes and with lease requests. If thousands were
 * sent together, a node that is short of CPU would not get its lease renewed in time, and without a lease it may not
 * respond to any call. `RoleMachine` therefore adds such slots here, and its ticks skip them until their batch begins.
 */
export class BackgroundMoves {
  readonly #context: RoleContext;
  readonly #reconcile: (slot: SlotState) => void;
  readonly #waiting = new Set<SlotState>();
  readonly #running = new Set<SlotState>();
  /** When the running batch began. */
  #startedAt = Number.NEGATIVE_INFINITY;
  /**
   * True once a batch has timed out because some node does not respond. Each tick then begins a new batch without
   * waiting for the last one, so that the silent node does not hold up the remaining slots.
   */
  #isStuck = false;

  /**
   * `reconcile` takes the next step towards the right owner and followers. It is called for a slot when its batch
   * begins.
   */
  constructor(context: RoleContext, reconcile: (slot: SlotState) => void) {
    this.#context = context;
    this.#reconcile = reconcile;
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
    // A batch times out when its followers would count as silent.
    this.#isStuck ||= this.#running.size > 0 && now - this.#startedAt > limits.slowRetryMs;
    if (this.#isStuck || this.#running.size === 0) this.#startBatch();
    if (this.#waiting.size === 0) this.#isStuck = false;
  }

  /** Called after a message for a slot, which may have completed the last move of the batch. */
  received(slot: SlotState): void {
    if (this.#waiting.size === 0 || !this.#running.has(slot) || !this.#isDone(slot)) return;
    this.#running.delete(slot);
    if (this.#running.size === 0) this.#startBatch();
  }

  /** Begins the next batch. Its slots start together, so that they share messages and disk writes. */
  #startBatch(): void {
    const { now, limits } = this.#context;
    this.#running.clear();
    this.#startedAt = now;
    for (const slot of this.#waiting) {
      if (this.#running.size >= limits.backgroundMovesMax) return;
      this.#waiting.delete(slot);
      if (slot.ownership === undefined) continue;
      this.#reconcile(slot);
      if (!this.#isDone(slot)) this.#running.add(slot);
    }
  }

  /**
   * True if the slot's move needs no further waiting: it is no longer a background slot, it is still owned here and has
   * the right followers (it is *reconciled*), or it was handed over and this node now follows the new owner or has
   * nothing of it.
   */
  #isDone(slot: SlotState): boolean {
    const { ownership, following, contents } = slot;
    if (!this.#context.isBackground(slot)) return true;
    return ownership === undefined
      ? following !== undefined || contents.isEmpty
      : ownership.reconciledRevision !== undefined;
  }
}

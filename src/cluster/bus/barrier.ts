import type { ConfirmReport } from './api.ts';

/**
 * A countdown latch for the handlers of one event. The bus uses it to wait for the handlers of one priority before the
 * next priority starts, and for all handlers before it confirms the event as `handled`.
 *
 * A *hold* is one unit of unfinished work: `hold` adds one, and `settle`, `failAsInvalid` or `failAsDropped` ends one.
 * The barrier *opens* when none is left. A new barrier has one hold, which its creator settles after it has added all
 * others.
 */
export class Barrier {
  /** Number of holds that are not settled yet. The barrier is open at zero. */
  #pendingHolds = 1;
  #failedCount = 0;
  /** The part of `#failedCount` that came from `failAsInvalid`. */
  #invalidEventCount = 0;
  /** True if a hold failed because its event was dropped, so the same event may succeed later. */
  hasDropped = false;
  /** True once the event was offered to a subscription other than a tap. */
  hasSubscriber = false;
  /** Set if a stream on this node cannot store the event's value. */
  unsendable: ConfirmReport['unsendable'];
  /** True if the publisher limits the number of its unconfirmed events, so that no `queueMax` need apply to them. */
  readonly isPaced: boolean;
  /** The first waiting callback. Most barriers have only one, and so need no array. */
  #firstCallback: (() => void) | undefined;
  #otherCallbacks: (() => void)[] | undefined;

  constructor(isPaced = false) {
    this.isPaced = isPaced;
  }

  get isOpen(): boolean {
    return this.#pendingHolds === 0;
  }

  /** Number of holds that failed because a handler threw or the event was dropped. */
  get failed(): number {
    return this.#failedCount;
  }

  /** True if there are failures, and the same event would cause all of them again. */
  get isFinal(): boolean {
    return this.#failedCount > 0 && this.#failedCount === this.#invalidEventCount;
  }

  /** Fails one hold because the event itself is invalid. */
  failAsInvalid(): void {
    this.#invalidEventCount += 1;
    this.settle(false);
  }

  hold(): void {
    this.#pendingHolds += 1;
  }

  /** Adds a hold that ends when `other` opens, with its result. */
  include(other: Barrier): void {
    this.hold();
    other.whenOpen(() => {
      this.hasSubscriber ||= other.hasSubscriber;
      this.unsendable ??= other.unsendable;
      if (other.hasDropped) this.failAsDropped();
      else if (other.isFinal) this.failAsInvalid();
      else this.settle(other.failed === 0);
    });
  }

  /** Records that a subscription will never be offered the event. */
  addDrop(): void {
    this.hold();
    this.failAsDropped();
  }

  /** Releases one hold. Releasing the last one runs the waiting callbacks, in order. */
  settle(succeeded: boolean): void {
    if (!succeeded) this.#failedCount += 1;
    this.#pendingHolds -= 1;
    if (this.#pendingHolds > 0 || this.#firstCallback === undefined) return;
    const first = this.#firstCallback;
    const others = this.#otherCallbacks;
    this.#firstCallback = this.#otherCallbacks = undefined;
    first();
    if (others !== undefined) for (const run of others) run();
  }

  /** Fails one hold because its event reached no handler. */
  failAsDropped(): void {
    this.hasDropped = true;
    this.settle(false);
  }

  /** Calls `run` once when the barrier opens, or synchronously if it is already open. */
  whenOpen(run: () => void): void {
    if (this.isOpen) run();
    else if (this.#firstCallback === undefined) this.#firstCallback = run;
    else (this.#otherCallbacks ??= []).push(run);
  }
}

/**
 * Opens when a number of things are done: the handlers of one priority before the next priority, or all handlers before
 * a `handled` confirmation. A new barrier has one hold, which its creator settles after the last `hold`.
 */
export class Barrier {
  #open = 1;
  #failed = 0;
  #invalid = 0;
  /** A hold failed because its event was dropped, so the same event may succeed later. */
  hasDropped = false;
  /** Most barriers have one waiting function, and need no list. */
  #first: (() => void) | undefined;
  #others: (() => void)[] | undefined;

  get isOpen(): boolean {
    return this.#open === 0;
  }

  /** Holds that failed: a handler threw, or the event was dropped. */
  get failed(): number {
    return this.#failed;
  }

  /** Every failure so far is one that the same event would cause again. */
  get isFinal(): boolean {
    return this.#failed > 0 && this.#failed === this.#invalid;
  }

  /** Ends one hold with a failure that lies in the event itself. */
  refuse(): void {
    this.#invalid += 1;
    this.settle(false);
  }

  hold(): void {
    this.#open += 1;
  }

  /** Ends one hold. The last one runs the waiting functions, in order. */
  settle(succeeded: boolean): void {
    if (!succeeded) this.#failed += 1;
    this.#open -= 1;
    if (this.#open > 0 || this.#first === undefined) return;
    const first = this.#first;
    const others = this.#others;
    this.#first = this.#others = undefined;
    first();
    if (others !== undefined) for (const run of others) run();
  }

  /** Ends one hold whose event reached no handler. */
  drop(): void {
    this.hasDropped = true;
    this.settle(false);
  }

  /** Calls `run` once when the barrier opens; at once if it is open. */
  whenOpen(run: () => void): void {
    if (this.isOpen) run();
    else if (this.#first === undefined) this.#first = run;
    else (this.#others ??= []).push(run);
  }
}

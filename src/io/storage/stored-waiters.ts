/** Those who wait until records are stored. All who ask in one turn share one promise. */
export class StoredWaiters {
  readonly #waits: StoredWait[] = [];
  /** The promise of this turn; its wait is the last one. */
  #ofTurn: Promise<void> | undefined;

  get isEmpty(): boolean {
    return this.#waits.length === 0;
  }

  /** Waits for everything before `next`, and what comes in the rest of the turn. */
  wait(next: number): Promise<void> {
    const last = this.#waits.at(-1);
    if (this.#ofTurn !== undefined && last !== undefined) {
      last.next = next;
      return this.#ofTurn;
    }
    const promise = new Promise<void>((resolve, reject) => this.#waits.push({ next, resolve, reject }));
    // Who asked may not listen any more; the log has reported the fault.
    promise.catch(() => undefined);
    this.#ofTurn = promise;
    return promise;
  }

  endTurn(): void {
    this.#ofTurn = undefined;
  }

  /** Everything before `next` is stored. */
  settle(next: number): void {
    while ((this.#waits[0]?.next ?? Number.POSITIVE_INFINITY) <= next) this.#waits.shift()?.resolve();
    if (this.isEmpty) this.#ofTurn = undefined;
  }

  /** Nothing from `from` on will be stored. */
  fail(from: number, error: Error): void {
    while ((this.#waits.at(-1)?.next ?? 0) > from) this.#waits.pop()?.reject(error);
    this.#ofTurn = undefined;
  }
}

interface StoredWait {
  next: number;
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}

/** Undoes a start that failed halfway, so that it leaves nothing behind. */
export class UndoStack {
  readonly #steps: (() => Promise<void>)[] = [];

  /** Adds the step that undoes the part which has just started. */
  push(step: () => Promise<void>): void {
    this.#steps.push(step);
  }

  /** Runs every step once, the newest first. A step that fails does not keep the others from running. */
  async run(): Promise<void> {
    for (let step = this.#steps.pop(); step !== undefined; step = this.#steps.pop()) {
      // Inside a promise, so that a step which throws at once is handled like one that rejects.
      await Promise.allSettled([Promise.resolve().then(step)]);
    }
  }
}

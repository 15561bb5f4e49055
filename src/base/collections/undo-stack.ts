/** A stack of cleanup steps that rolls back a startup which failed halfway. */
export class UndoStack {
  readonly #steps: (() => Promise<void>)[] = [];

  /** Adds the step that undoes the part which has just started. */
  push(step: () => Promise<void>): void {
    this.#steps.push(step);
  }

  /** Runs every step once, the newest first. A step that fails does not keep the others from running. */
  async run(): Promise<void> {
    for (let step = this.#steps.pop(); step !== undefined; step = this.#steps.pop()) {
      // Call the step inside a promise, so that a synchronous throw is handled like a rejection.
      await Promise.allSettled([Promise.resolve().then(step)]);
    }
  }
}

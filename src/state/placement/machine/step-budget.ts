/**
 * Splits placement's bulk work, such as taking over the keys of a failed node and transferring their records, into
 * short steps, so that calls and events do not wait behind it. Work is counted in records, and a step has
 * `stepRecords`. `RoleMachine` begins a step at each tick, and again shortly after `onPause`.
 */
export class StepBudget {
  readonly #onPause: () => void;
  #used = 0;
  #isPaused = false;

  /** `onPause` is called once in each step that leaves work for the next. */
  constructor(onPause: () => void) {
    this.#onPause = onPause;
  }

  /** True if this step has budget left. Call it before each unit of work. */
  mayWork(): boolean {
    if (this.#used < stepRecords) return true;
    if (!this.#isPaused) this.#onPause();
    this.#isPaused = true;
    return false;
  }

  spend(records: number): void {
    this.#used += records;
  }

  beginStep(): void {
    this.#used = 0;
    this.#isPaused = false;
  }
}

const stepRecords = 256;

/** The cost of taking a slot over, in records sent. */
export const takeoverRecords = 16;

/** The cost of a takeover on a node that is alone, and so sends no messages. */
export const loneTakeoverRecords = 4;

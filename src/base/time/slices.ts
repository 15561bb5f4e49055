/**
 * Cooperative scheduling for CPU-heavy work, such as parsing a large document. A node has one event loop, and blocking
 * it would delay gossip, calls and events. Such work is therefore written as a generator, and this file has the ways to
 * run one. A turn is one iteration of the event loop.
 */
import type { Clock } from '../clock.ts';

/**
 * A long task, written as a generator so that it can pause. It yields after a few milliseconds of work (a slice), which
 * it measures by counting steps instead of reading a clock.
 */
export type Sliced<Result> = Generator<undefined, Result, undefined>;

/** Runs a task to completion synchronously. */
export function finishNow<Result>(work: Sliced<Result>): Result {
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
  }
}

/** Runs a task to completion, and awaits `pause` between its slices. */
export async function finishWithPauses<Result>(work: Sliced<Result>, pause?: () => Promise<void>): Promise<Result> {
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
    await pause?.();
  }
}

/** Counts steps, one by default. Returns true when the slice is full and the task must yield. */
export type IsFull = (steps?: number) => boolean;

/** Creates a step counter. It returns true when a slice is full, and then starts counting the next slice. */
export function countSteps(stepsPerSlice: number): IsFull {
  let stepsLeft = stepsPerSlice;
  return (steps = 1) => {
    stepsLeft -= steps;
    if (stepsLeft > 0) return false;
    stepsLeft = stepsPerSlice;
    return true;
  };
}

/**
 * Groups a task that yields after every small step into slices of `stepsPerSlice`, so that its subroutines need no
 * shared counter.
 */
export function* joinSteps<Result>(work: Sliced<Result>, stepsPerSlice: number): Sliced<Result> {
  const isFull = countSteps(stepsPerSlice);
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
    if (isFull()) yield;
  }
}

/**
 * Calls `run` after the other events of this turn, like `Clock.afterTurn`, but is safe for a callback that reschedules
 * itself. The Node.js clock runs two rounds of `afterTurn` callbacks per turn, and would otherwise run such a callback
 * twice.
 */
export function endTurnWith(clock: Clock, run: () => void): void {
  clock.afterTurn(() => clock.afterTurn(run));
}

/**
 * Runs sliced tasks one after the other, and lets other events run between slices. Many tasks thus block the event loop
 * no longer than one, and only one has partial results in memory. The queue is unbounded, so its callers must limit it.
 */
export class SliceQueue {
  readonly #clock: Clock;
  /**
   * The queued tasks, oldest first. Each function runs the next slice of its task, and returns true after the last one.
   */
  readonly #waiting = new Set<() => boolean>();
  #isScheduled = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Queues a task, which MUST NOT throw. It starts after this call returns. The returned function cancels the rest of
   * the task.
   */
  add(work: Sliced<void>): () => void {
    const runNextSlice = (): boolean => work.next().done === true;
    this.#waiting.add(runNextSlice);
    this.#schedule();
    return () => void this.#waiting.delete(runNextSlice);
  }

  /** Queues a task, and returns a promise of its result or error. */
  run<Result>(work: Sliced<Result>): Promise<Result> {
    return new Promise((resolve, reject) => void this.add(forwardOutcome(work, resolve, reject)));
  }

  /** Waits in the queue like a task of one slice, and resolves when that slice would run. */
  awaitTurn(): Promise<void> {
    return new Promise((resolve) => {
      this.#waiting.add(() => {
        resolve();
        return true;
      });
      this.#schedule();
    });
  }

  #schedule(): void {
    if (this.#isScheduled || this.#waiting.size === 0) return;
    this.#isScheduled = true;
    endTurnWith(this.#clock, () => {
      const [first] = this.#waiting;
      try {
        if (first?.() === true) this.#waiting.delete(first);
      } finally {
        this.#isScheduled = false;
        this.#schedule();
      }
    });
  }
}

function* forwardOutcome<Result>(
  work: Sliced<Result>,
  resolve: (result: Result) => void,
  reject: (error: unknown) => void,
): Sliced<void> {
  try {
    resolve(yield* work);
  } catch (error) {
    reject(error);
  }
}

import type { Clock } from '../clock.js';

/** Long work that can pause. It yields after some milliseconds of work, which it counts in steps and not by a clock. */
export type Sliced<Result> = Generator<undefined, Result, undefined>;

/** Does all of the work now. */
export function finishNow<Result>(work: Sliced<Result>): Result {
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
  }
}

/** Does the work with a call of `pause` between its slices. */
export async function finishWithPauses<Result>(work: Sliced<Result>, pause?: () => Promise<void>): Promise<Result> {
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
    await pause?.();
  }
}

/** Counts steps, by default one. It returns true when the work must pause. */
export type IsFull = (steps?: number) => boolean;

/** Returns a function that counts steps. It returns true when a slice is full, and then counts for the next one. */
export function countSteps(stepsPerSlice: number): IsFull {
  let left = stepsPerSlice;
  return (steps = 1) => {
    left -= steps;
    if (left > 0) return false;
    left = stepsPerSlice;
    return true;
  };
}

/** Makes slices of work that yields after each small step. So its parts need no common counter. */
export function* joinSteps<Result>(work: Sliced<Result>, stepsPerSlice: number): Sliced<Result> {
  const isFull = countSteps(stepsPerSlice);
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
    if (isFull()) yield;
  }
}

/** Like `afterTurn`, for work that plans itself again. The clock of Node.js has two rounds in each turn, and would run such work twice. */
export function endTurnWith(clock: Clock, run: () => void): void {
  clock.afterTurn(() => clock.afterTurn(run));
}

/**
 * Runs works one after the other, with other events between their slices. So many works hold the event loop no longer than one, and only one has
 * unfinished results in memory. Its users limit how many wait.
 */
export class SliceQueue {
  readonly #clock: Clock;
  /** Each runs the next slice of a work, and returns true after the last one. */
  readonly #waiting = new Set<() => boolean>();
  #isPlanned = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Adds work that MUST NOT throw. It begins after this call. The returned function drops what is left of it. */
  add(work: Sliced<void>): () => void {
    const proceed = (): boolean => work.next().done === true;
    this.#waiting.add(proceed);
    this.#plan();
    return () => void this.#waiting.delete(proceed);
  }

  /** Settles like the work. */
  run<Result>(work: Sliced<Result>): Promise<Result> {
    return new Promise((resolve, reject) => void this.add(settle(work, resolve, reject)));
  }

  /** Resolves in the place of one slice. */
  awaitTurn(): Promise<void> {
    return new Promise((resolve) => {
      this.#waiting.add(() => {
        resolve();
        return true;
      });
      this.#plan();
    });
  }

  #plan(): void {
    if (this.#isPlanned || this.#waiting.size === 0) return;
    this.#isPlanned = true;
    endTurnWith(this.#clock, () => {
      const [first] = this.#waiting;
      try {
        if (first?.() === true) this.#waiting.delete(first);
      } finally {
        this.#isPlanned = false;
        this.#plan();
      }
    });
  }
}

function* settle<Result>(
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

import type { Plan, Trial } from './plan.ts';
import { type Measured, runTrial } from './trial-run.ts';

/** Runs the trials of a plan in their order, some side by side: most of a trial is waiting. */
export class TrialQueue {
  /** Of all trials that have passed. */
  readonly measured: Measured[] = [];
  readonly #waiting: Trial[];
  readonly #runs = new Map<Trial, Promise<unknown>>();
  readonly #workers: readonly Promise<void>[];

  constructor({ trials, jobs }: Plan) {
    this.#waiting = [...trials];
    this.#workers = Array.from({ length: jobs }, () => this.#work());
  }

  /** Settles as the trial does. */
  async outcomeOf(trial: Trial): Promise<void> {
    // A worker takes the next trial before anybody else learns that its last one has ended.
    for (const run of this.#runs.values()) {
      if (this.#runs.has(trial)) break;
      await Promise.allSettled([run]);
    }
    await (this.#runs.get(trial) ?? Promise.reject(new Error('the trial has not run')));
  }

  /** Starts no more trials, and waits for those that run. */
  async stop(): Promise<void> {
    this.#waiting.length = 0;
    await Promise.all(this.#workers);
  }

  async #work(): Promise<void> {
    for (let trial = this.#waiting.shift(); trial !== undefined; trial = this.#waiting.shift()) {
      const run = runTrial(trial).then((measured) => this.measured.push(...measured));
      this.#runs.set(trial, run);
      // `outcomeOf` reports a failure.
      await Promise.allSettled([run]);
    }
  }
}

import type { JobRun } from '../api.js';

/** What the checker needs of an attempt. `isHeld` is read when the next attempt begins. */
export type CheckedAttempt = Pick<JobRun, 'id' | 'attempt' | 'token' | 'isHeld'>;

/** Knows each start and each attempt of the runs of one job. The handler returns its token. */
export class JobChecker {
  readonly faults: string[] = [];
  readonly #started = new Set<string>();
  /** The newest attempt of each id. */
  readonly #attempts = new Map<string, CheckedAttempt>();

  /** `isNew` is the answer of `start`. */
  started(id: string, isNew: boolean): void {
    if (isNew && this.#started.has(id)) this.faults.push(`${id} was started twice`);
    this.#started.add(id);
  }

  /** A handler begins. Returns true if it takes the run over. */
  attempted(run: CheckedAttempt): boolean {
    const last = this.#attempts.get(run.id);
    this.#attempts.set(run.id, run);
    if (last === undefined) return false;
    if (last.isHeld) this.faults.push(`${run.id} has two holders`);
    if (last.token >= run.token) this.faults.push(`the token of ${run.id} did not grow`);
    if (last.attempt >= run.attempt) this.faults.push(`${run.id} ran again after its end`);
    return true;
  }

  ended(id: string, result: unknown): void {
    if (result === undefined || result !== this.#attempts.get(id)?.token) {
      this.faults.push(`${id} lacks the result of its last attempt`);
    }
  }
}

import type { JobRun, JobStatus } from '../../../../src/features/jobs/api.ts';

/** The fields of an attempt that the checker reads. `isHeld` is read when the next attempt begins. */
export type CheckedAttempt = Pick<JobRun, 'id' | 'attempt' | 'token' | 'isHeld'>;

/**
 * The checker of the `jobs` simulation scenario. A job is work that any one of several nodes does. A run is one
 * execution of it, started under an id, and an attempt is one call of the handler for that run. An attempt must not
 * begin early or while an earlier one still holds the run (`isHeld`), and must have a higher fencing token.
 *
 * The job's handler must return its fencing token, so that `ended` can verify that the result is that of the last
 * attempt. Violations are collected in `faults`.
 */
export class JobChecker {
  readonly faults: string[] = [];
  readonly #started = new Set<string>();
  readonly #dueAtMs = new Map<string, number>();
  /**
   * The result of `cancel` for each run id. `false` is ambiguous: an earlier call whose response was lost may have
   * cancelled the run.
   */
  readonly #cancels = new Map<string, boolean>();
  /** The latest attempt of each run id. */
  readonly #attempts = new Map<string, CheckedAttempt>();

  /** Records a call of `start`, whose result is `isNew`. */
  started(id: string, isNew: boolean): void {
    if (isNew && this.#started.has(id)) this.faults.push(`${id} was started twice`);
    this.#started.add(id);
  }

  /**
   * Records the due time before each `start`. Any of the calls for one id may take effect, so the earliest time counts.
   */
  delayed(id: string, dueAtMs: number): void {
    this.#dueAtMs.set(id, Math.min(dueAtMs, this.#dueAtMs.get(id) ?? Infinity));
  }

  cancelled(id: string, isCancelled: boolean): void {
    if (isCancelled && this.#cancels.get(id) === true) this.faults.push(`${id} was cancelled twice`);
    if (this.#cancels.get(id) !== true) this.#cancels.set(id, isCancelled);
  }

  /** Checks an attempt when its handler begins. Returns true if the run had an earlier attempt. */
  attempted(run: CheckedAttempt, nowMs = Infinity): boolean {
    if (nowMs < (this.#dueAtMs.get(run.id) ?? 0)) this.faults.push(`${run.id} ran before its time`);
    const last = this.#attempts.get(run.id);
    this.#attempts.set(run.id, run);
    if (last === undefined) return false;
    if (last.isHeld) this.faults.push(`${run.id} has two holders`);
    if (last.token >= run.token) this.faults.push(`the token of ${run.id} did not grow`);
    if (last.attempt >= run.attempt) this.faults.push(`${run.id} ran again after its end`);
    return true;
  }

  ended(id: string, { result, isCancelled }: Pick<JobStatus, 'result' | 'isCancelled'>): void {
    if (isCancelled === true) {
      if (!this.#cancels.has(id)) this.faults.push(`${id} is cancelled, but nobody asked for that`);
    } else if (this.#cancels.get(id) === true) this.faults.push(`${id} has outlived its cancellation`);
    else if (result === undefined || result !== this.#attempts.get(id)?.token) {
      this.faults.push(`${id} lacks the result of its last attempt`);
    }
  }
}

import type { JobRun, JobStatus } from '../../../features/jobs/api.js';

/** What the checker needs of an attempt. `isHeld` is read when the next attempt begins. */
export type CheckedAttempt = Pick<JobRun, 'id' | 'attempt' | 'token' | 'isHeld'>;

/** Knows each start and each attempt of the runs of one job. The handler returns its token. */
export class JobChecker {
  readonly faults: string[] = [];
  readonly #started = new Set<string>();
  readonly #dueAtMs = new Map<string, number>();
  /** The answer of `cancel` for each id. After a lost answer, `false` does not say who has ended the run. */
  readonly #cancels = new Map<string, boolean>();
  /** The newest attempt of each id. */
  readonly #attempts = new Map<string, CheckedAttempt>();

  /** `isNew` is the answer of `start`. */
  started(id: string, isNew: boolean): void {
    if (isNew && this.#started.has(id)) this.faults.push(`${id} was started twice`);
    this.#started.add(id);
  }

  /** Called before each `start`. Any of the calls for one id may be the one that counts. */
  delayed(id: string, dueAtMs: number): void {
    this.#dueAtMs.set(id, Math.min(dueAtMs, this.#dueAtMs.get(id) ?? Infinity));
  }

  cancelled(id: string, isCancelled: boolean): void {
    if (isCancelled && this.#cancels.get(id) === true) this.faults.push(`${id} was cancelled twice`);
    if (this.#cancels.get(id) !== true) this.#cancels.set(id, isCancelled);
  }

  /** A handler begins. Returns true if an attempt came before it. */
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

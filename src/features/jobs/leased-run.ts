/**
 * Continues an attempt whose node has stopped while a worker in another process was executing it. That node has
 * replaced its claim, which ends with the node, by a lease in the run's record (`RunLease`). No node has the attempt in
 * memory any more, so any node can renew the lease or store the outcome, each by a compare-and-set on the record.
 */
import { ClusterError } from '../../base/errors.ts';
import type { RegistrySession } from '../../state/registry/api.ts';
import { createTimeoutError, JobAttempt } from './job-attempt.ts';
import type { JobContext } from './job-context.ts';
import { headToRun } from './job-records.ts';
import { progressToFields } from './job-values.ts';
import { isEndedState, type RunHead } from './machine/job-queue.ts';
import {
  findLease,
  recordToText,
  type RunChange,
  type RunLease,
  type RunRecord,
  withLease,
} from './machine/run-records.ts';

/** How often a change is tried. Only the worker's own reports compete with it, and a worker sends few at a time. */
const triesMax = 10;

/** A run as it was read, with the lease of the worker. */
export interface FoundLease {
  readonly head: RunHead;
  readonly lease: RunLease;
  /** The record as it was during the claim, in which the attempt counts as a loss until it has an outcome. */
  readonly record: RunRecord;
}

/** Returns `undefined` unless `holder` has the lease of this run. */
export function findHeldLease(head: RunHead | undefined, holder: string): FoundLease | undefined {
  if (head === undefined || isEndedState(head.state)) return undefined;
  const stored = headToRun(head);
  const lease = findLease(stored);
  if (lease?.holder !== holder) return undefined;
  return { head, lease, record: { ...stored, handovers: lease.handovers, dueAtMs: undefined, lease: undefined } };
}

/** A run that a worker holds under a stored lease. An instance serves one report of that worker. */
export class LeasedRun {
  readonly #job: Omit<JobContext, 'handler'>;
  readonly #found: FoundLease;
  readonly #session: RegistrySession;

  constructor(job: Omit<JobContext, 'handler'>, found: FoundLease, session: RegistrySession) {
    this.#job = job;
    this.#found = found;
    this.#session = session;
  }

  get leaseMs(): number {
    return this.#found.lease.leaseMs;
  }

  /**
   * Renews the lease, and stores `progress` unless it is `undefined`. Resolves with false if the worker has lost the
   * run. Throws `too-large` or `invalid-value` for the progress, and has then renewed nothing.
   */
  async renew(progress: unknown): Promise<boolean> {
    if (await this.#endIfTimedOut()) return false;
    const fields = progress === undefined ? {} : progressToFields(progress);
    return this.#change(({ record, lease }) => withLease({ ...record, ...fields }, lease, this.#job.clock.wallMs()));
  }

  /** Ends the attempt with what `handler` returns or throws. Resolves with whether that was stored. Never rejects. */
  async end(handler: JobContext['handler']): Promise<boolean> {
    return !(await this.#endIfTimedOut()) && this.#runAttempt(handler);
  }

  /** No timer watches the option `timeout` of a leased run, so each report checks it. */
  async #endIfTimedOut(): Promise<boolean> {
    const { settings, clock } = this.#job;
    const { timeoutMs = Infinity } = settings;
    if (clock.wallMs() < this.#found.lease.sinceMs + timeoutMs) return false;
    await this.#runAttempt(() => Promise.reject(createTimeoutError(timeoutMs)));
    return true;
  }

  /** Passes the outcome through a `JobAttempt`, so that it has the same effect as it has under a claim. */
  #runAttempt(handler: JobContext['handler']): Promise<boolean> {
    const { head, record } = this.#found;
    const claim = {
      head: { ...head, atMs: undefined, body: recordToText(record) },
      token: head.version,
      session: this.#session,
      condition: () => ({ path: this.#job.paths.run(head.key), revision: head.version }),
      settle: (change: RunChange) => this.#change(() => change.record),
      isContinued: true,
    };
    return new JobAttempt({ ...this.#job, handler }, claim, true).ended;
  }

  /** Replaces the record while the worker has the lease. Resolves with false if it has lost it. */
  async #change(toRecord: (found: FoundLease) => RunChange['record']): Promise<boolean> {
    const { store } = this.#job;
    let found: FoundLease | undefined = this.#found;
    for (let tries = 0; tries < triesMax; tries += 1) {
      const { key, version }: RunHead = found.head;
      if (await store.change({ key, expected: 'unclaimed', version, record: toRecord(found) })) return true;
      found = findHeldLease(await store.read(key), found.lease.holder);
      if (found === undefined) return false;
    }
    throw new ClusterError('conflict', `the run ${found.record.id} changes too often`);
  }
}

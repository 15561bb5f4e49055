import { onAbort, unlessAborted } from '../../core/abort-listener.js';
import { thrownToFields } from '../../core/handler-bugs.js';
import { ClusterError } from '../../core/errors.js';
import { utf8Length } from '../../core/text.js';
import { endsInTime, sleep } from '../../core/time/waiting.js';
import type { JobRun, JobStatus } from './api.js';
import type { RegistryWrite } from '../../state/registry/api/registry-backend.js';
import type { RegistrySession } from '../../state/registry/api.js';
import type { ListedRun } from './job-board.js';
import type { JobContext } from './job-context.js';
import { putRecord, type RunRecord, valueBytesMax } from './job-records.js';
import { retryDelayMs } from '../../core/time/backoff.js';
import { jobMetrics } from './job-metrics.js';

/** Time for an aborted handler to end before its run is given back. */
export const abortMs = 2000;

/** Calls the handler for one claim, and stores the outcome. */
export class JobAttempt {
  readonly token: number;
  /** Resolves when the outcome is stored or the claim is gone. Never rejects. */
  readonly ended: Promise<void>;
  readonly #job: JobContext;
  readonly #key: string;
  readonly #record: RunRecord;
  readonly #session: RegistrySession;
  readonly #abort = new AbortController();
  #hasReturned = false;

  constructor(job: JobContext, { key, record }: ListedRun, token: number, session: RegistrySession) {
    this.token = token;
    this.#job = job;
    this.#key = key;
    this.#record = record;
    this.#session = session;
    this.ended = this.#decide()
      .finally(onAbort(session.lost, (reason) => this.abort(reason)))
      .then((writes) => this.#store(writes));
  }

  abort(reason: ClusterError): void {
    if (!this.#hasReturned) this.#abort.abort(reason);
  }

  get #isHeld(): boolean {
    return this.#session.isValid && !this.#abort.signal.aborted && !this.#hasReturned;
  }

  async #decide(): Promise<readonly RegistryWrite[]> {
    const { settings, clock } = this.#job;
    const { attempt, failures, handovers } = this.#record;
    const losses = attempt - 1 - failures - handovers;
    if (losses > settings.takeoversMax) return this.#fail(`the run lost its node ${losses} times; see takeoversMax`);
    const work = Promise.allSettled([this.#call()]);
    await Promise.allSettled([unlessAborted(work, this.#abort.signal)]);
    if (!this.#isHeld) {
      this.#count('aborted');
      await endsInTime(clock, abortMs, work);
      return [this.#putBack({ handovers: handovers + 1 })];
    }
    const [outcome] = await work;
    if (outcome.status === 'fulfilled') return this.#succeed(outcome.value);
    return failures + 1 < settings.retry.attempts ? this.#retry(outcome.reason) : this.#fail(outcome.reason);
  }

  async #call(): Promise<unknown> {
    const { id, input, attempt } = this.#record;
    const isHeld = (): boolean => this.#isHeld;
    const run: JobRun = {
      id,
      // The handler may change its input; the next attempt gets the original.
      input: input === undefined ? undefined : JSON.parse(JSON.stringify(input)),
      attempt,
      token: this.token,
      signal: this.#abort.signal,
      condition: { path: this.#job.paths.claim(this.#key), revision: this.token },
      get isHeld() {
        return isHeld();
      },
    };
    // The worker must know this attempt before the handler can call `stop`.
    await Promise.resolve();
    return this.#job.handler(run);
  }

  /** The work is done, so a result that cannot be kept must not repeat it. */
  #succeed(result: unknown): readonly RegistryWrite[] {
    try {
      if (utf8Length(JSON.stringify([result])) - 2 <= valueBytesMax) return this.#end({ state: 'done', result });
      throw new ClusterError('too-large', `a result may have ${valueBytesMax} bytes`);
    } catch (error) {
      this.#job.logger.warn('the result of a job is not kept: return a small JSON value', this.#describe(error));
      return this.#end({ state: 'done' });
    }
  }

  async #retry(thrown: unknown): Promise<readonly RegistryWrite[]> {
    const { logger, clock, settings } = this.#job;
    this.#count('retried');
    logger.warn('a job has failed, and runs again', { ...this.#describe(thrown), ...thrownToFields(thrown) });
    await Promise.allSettled([
      unlessAborted(sleep(clock, retryDelayMs(settings.retry, this.#record.failures)), this.#abort.signal),
    ]);
    return [this.#putBack({ failures: this.#record.failures + 1 })];
  }

  #fail(error: unknown): readonly RegistryWrite[] {
    this.#job.logger.error('a job has failed', { ...this.#describe(error), ...thrownToFields(error) });
    const { message } = error instanceof Error ? error : ClusterError.from(error, 'handler-failed');
    return this.#end({ state: 'failed', error: message.slice(0, 1000) });
  }

  #putBack(counts: Partial<RunRecord>): RegistryWrite {
    return putRecord(this.#job.paths.run(this.#key), { ...this.#record, ...counts });
  }

  #end(outcome: Pick<JobStatus, 'state' | 'result' | 'error'>): readonly RegistryWrite[] {
    const { paths, nodeName: node, clock } = this.#job;
    const { id, attempt } = this.#record;
    this.#count(outcome.state);
    return [
      { type: 'delete', path: paths.run(this.#key) },
      putRecord(paths.ended(this.#key), { id, attempt, node, endedAtMs: clock.wallMs(), ...outcome }),
    ];
  }

  async #store(writes: readonly RegistryWrite[]): Promise<void> {
    const { registry, paths, clock, logger } = this.#job;
    const path = paths.claim(this.#key);
    const conditions = [{ path, revision: this.token }];
    this.#hasReturned = true;
    for (let tries = 0; this.#session.isValid; tries += 1) {
      try {
        await registry.commit({ conditions, writes: [...writes, { type: 'delete', path }] });
        return;
      } catch (error) {
        if (tries === 0) logger.warn('the outcome of a job is not stored yet', this.#describe(error));
        await sleep(clock, 500);
      }
    }
  }

  #describe(error: unknown): Readonly<Record<string, unknown>> {
    return { job: this.#job.name, id: this.#record.id, attempt: this.#record.attempt, error };
  }

  #count(outcome: string): void {
    const { metrics, name: job } = this.#job;
    jobMetrics.attempts.in(metrics, { job, outcome }).add(1);
  }
}

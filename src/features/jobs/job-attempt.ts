import { toTexts } from '../../cluster/rpc/context-meta.js';
import { retryWhile } from '../../core/time/retry.js';
import { runOutside } from '../../io/nodejs/async-context.js';
import { checkValue } from '../../cluster/rpc/serving/schema-check.js';
import { isPlainDataSchema } from '../../cluster/rpc/plain-data.js';
import { after } from '../../core/clock.js';
import { onAbort, unlessAborted } from '../../core/abort-listener.js';
import { thrownToFields } from '../../core/handler-bugs.js';
import { ClusterError } from '../../core/errors.js';
import { endsInTime, waitFor } from '../../core/time/waiting.js';
import type { JobRun } from './api.js';
import type { RegistryWrite } from '../../state/registry/api/registry-backend.js';
import type { RegistrySession } from '../../state/registry/api.js';
import type { ListedRun } from './job-board.js';
import type { JobContext } from './job-context.js';
import { countLosses, type EndedRecord, putRecord, type RunRecord } from './job-records.js';
import { retryDelayMs } from '../../core/time/backoff.js';
import { jobMetrics } from './job-metrics.js';
import { aloneMs } from './probation.js';
import { readJobValue, resultToJobValue } from './job-values.js';

/** Time for an aborted handler to end before its run is given back. */
export const abortMs = 2000;

/** A newer version of the program may accept an input that this one refuses. These pauses give a deploy five minutes. */
const refusals = { countMax: 10, backoffMs: 1000, backoffMaxMs: 60_000 };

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
  /** Aborted when this node no longer keeps the claim for the pause before the next try. */
  readonly #leaving = new AbortController();
  #isInputAccepted = false;
  #hasReturned = false;

  constructor(job: JobContext, { key, record }: ListedRun, token: number, session: RegistrySession) {
    this.token = token;
    this.#job = job;
    this.#key = key;
    this.#record = record;
    this.#session = session;
    this.ended = this.#decide()
      .finally(onAbort(session.lost, (reason) => this.abort(reason)))
      .then((writes) => this.#store([...writes, { type: 'delete', path: job.paths.claim(key) }]));
  }

  abort(reason: ClusterError): void {
    if (!this.#hasReturned) this.#abort.abort(reason);
    this.leave();
  }

  /** Lets the handler end. If it fails, the run waits for its next try without this node. */
  leave(): void {
    this.#leaving.abort();
  }

  get #isHeld(): boolean {
    return this.#session.isValid && !this.#abort.signal.aborted && !this.#hasReturned;
  }

  async #decide(): Promise<readonly RegistryWrite[]> {
    const { settings, clock, probation, name } = this.#job;
    // The record counts this attempt already.
    const losses = countLosses(this.#record) - 1;
    if (losses > settings.takeoversMax) return this.#fail(`the run lost its node ${losses} times; see takeoversMax`);
    const durationMs = aloneMs(losses, settings.takeoversMax);
    const endProbation = durationMs > 0 ? probation.hold(name, durationMs) : undefined;
    const timeout = this.#startTimeout();
    const work = Promise.allSettled([runOutside(() => this.#call())]);
    await Promise.allSettled([unlessAborted(work, this.#abort.signal)]);
    timeout?.cancel();
    const isHeld = this.#isHeld;
    if (!isHeld) await endsInTime(clock, abortMs, work);
    endProbation?.();
    if (timeout !== undefined && this.#abort.signal.reason === timeout.error) return this.#failTry(timeout.error);
    if (!isHeld) {
      this.#count('aborted');
      return [this.#putBack({ handovers: this.#record.handovers + 1 })];
    }
    const [outcome] = await work;
    if (outcome.status === 'fulfilled') return this.#succeed(outcome.value);
    const mayWait = !this.#isInputAccepted && this.#record.handovers < refusals.countMax;
    return mayWait ? this.#refuse(outcome.reason) : this.#failTry(outcome.reason);
  }

  /** No handler has run, so this is no try. */
  #refuse(error: unknown): readonly RegistryWrite[] {
    const { logger, clock } = this.#job;
    const { handovers } = this.#record;
    this.#count('retried');
    logger.warn('a schema refused the input of a job; the run waits for a newer version', this.#describe(error));
    const dueAtMs = clock.wallMs() + retryDelayMs(refusals, handovers);
    return [this.#putBack({ handovers: handovers + 1, dueAtMs, refusal: errorToText(error) })];
  }

  #startTimeout(): { readonly error: ClusterError; readonly cancel: () => void } | undefined {
    const { clock, settings } = this.#job;
    const { timeoutMs } = settings;
    if (timeoutMs === undefined) return undefined;
    const error = new ClusterError(
      'deadline-exceeded',
      `the attempt has not ended within ${timeoutMs} ms; see timeout`,
    );
    return { error, cancel: clock.setTimer(after(clock.now(), timeoutMs), () => this.#abort.abort(error)) };
  }

  /** The one place that calls a handler. */
  async #call(): Promise<unknown> {
    const { id, input: stored, packed, attempt } = this.#record;
    const { name, input: schema, contexts, clock, settings } = this.#job;
    const deadlineAt = clock.now() + (settings.timeoutMs ?? Infinity);
    // The handler may change its input; the next attempt gets the original.
    const copy = readJobValue(stored, packed);
    // Also without a schema this waits: the worker must know this attempt before the handler can call `stop`.
    const input = await (schema === undefined ? copy : checkValue(schema, copy, `the input of ${name}`));
    this.#isInputAccepted = true;
    const isHeld = (): boolean => this.#isHeld;
    const run: JobRun = {
      id,
      input,
      attempt,
      token: this.token,
      signal: this.#abort.signal,
      condition: { path: this.#job.paths.claim(this.#key), revision: this.token },
      get isHeld() {
        return isHeld();
      },
    };
    if (contexts === undefined) return this.#job.handler(run);
    const limit = { signal: run.signal, remainingMs: () => Math.max(0, deadlineAt - clock.now()), isHandled: false };
    const headers = toTexts(this.#record.headers);
    try {
      return await contexts.handle({ kind: 'job', name, key: id, input, headers, limit }, () => this.#job.handler(run));
    } finally {
      limit.isHandled = true;
    }
  }

  /** The work is done, so a result that is refused or cannot be kept must not repeat it. */
  async #succeed(returned: unknown): Promise<readonly RegistryWrite[]> {
    const { name, output } = this.#job;
    try {
      return this.#keep(output === undefined ? returned : await checkValue(output, returned, `the result of ${name}`));
    } catch (error) {
      return this.#fail(error);
    }
  }

  #keep(result: unknown): readonly RegistryWrite[] {
    try {
      const { json, packed } = resultToJobValue(result, isPlainDataSchema(this.#job.output));
      return this.#end({ state: 'done', result: json, packed });
    } catch (error) {
      this.#job.logger.warn('the result of a job is not kept: return a small JSON value', this.#describe(error));
      return this.#end({ state: 'done' });
    }
  }

  async #failTry(thrown: unknown): Promise<readonly RegistryWrite[]> {
    const { logger, clock, settings } = this.#job;
    const failures = this.#record.failures + 1;
    if (failures >= settings.retry.attempts) return this.#fail(thrown);
    this.#count('retried');
    logger.warn('a job has failed, and runs again', { ...this.#describe(thrown), ...thrownToFields(thrown) });
    const pauseMs = retryDelayMs(settings.retry, failures - 1);
    const dueAtMs = clock.wallMs() + pauseMs;
    // The claim stays during the pause, because nodes of earlier releases would take the run at once.
    const [isLeft] = await Promise.all([
      waitFor(clock, pauseMs, (listener) => onAbort(this.#leaving.signal, listener)),
      this.#store([this.#putBack({ failures, dueAtMs })]),
    ]);
    return [this.#putBack({ failures, dueAtMs: isLeft ? dueAtMs : undefined })];
  }

  #fail(error: unknown): readonly RegistryWrite[] {
    this.#job.logger.error('a job has failed', { ...this.#describe(error), ...thrownToFields(error) });
    return this.#end({ state: 'failed', error: errorToText(error), run: this.#record });
  }

  #putBack(counts: Partial<RunRecord>): RegistryWrite {
    return putRecord(this.#job.paths.run(this.#key), { ...this.#record, refusal: undefined, ...counts });
  }

  #end(outcome: Pick<EndedRecord, 'state' | 'result' | 'packed' | 'error' | 'run'>): readonly RegistryWrite[] {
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
    const conditions = [{ path: paths.claim(this.#key), revision: this.token }];
    this.#hasReturned = true;
    const onRetry = (error: unknown, attempt: number): void => {
      if (attempt === 1) logger.warn('the outcome of a job is not stored yet', this.#describe(error));
    };
    const plan = { budget: 'jobs', pause: 500, isWanted: () => this.#session.isValid, onRetry };
    await retryWhile(clock, plan, () => registry.commit({ conditions, writes }));
  }

  #describe(error: unknown): Readonly<Record<string, unknown>> {
    return { job: this.#job.name, id: this.#record.id, attempt: this.#record.attempt, error };
  }

  #count(outcome: string): void {
    const { metrics, name: job } = this.#job;
    jobMetrics.attempts.in(metrics, { job, outcome }).add(1);
  }
}

function errorToText(error: unknown): string {
  const { message } = error instanceof Error ? error : ClusterError.from(error, 'handler-failed');
  return message.slice(0, 1000);
}

/**
 * A run is one piece of work of a job, and a claim is a worker's exclusive right to execute it. A proxy is a worker
 * that passes its attempts to another process. An attempt that does not end its run counts in one of three ways:
 * - As a *failure* if the handler threw or timed out.
 * - As a *handover* if the worker put the run back, for example because its node stops.
 * - As a *loss* if the worker disappeared. A run fails when it has more losses than the option `takeoversMax` allows.
 *
 * The record of a run stores the numbers of attempts, failures and handovers. The losses are the difference: `attempt -
 * failures - handovers`.
 */
import { toStringMap } from '../../cluster/rpc/context-meta.ts';
import { retryWhile } from '../../base/time/retry.ts';
import { runOutside } from '../../io/nodejs/async-context.ts';
import { checkValue } from '../../cluster/rpc/serving/schema-check.ts';
import { after } from '../../base/clock.ts';
import { onAbort } from '../../base/abort-listener.ts';
import { thrownToFields } from '../../base/handler-bugs.ts';
import { type ErrorRecord, toErrorRecord } from '../../base/error-record.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { endsInTime } from '../../base/time/waiting.ts';
import type { ActiveJobRun, ProxyRun } from './api.ts';
import { codeToResultError, DiscardedResult } from './api/machine/discarded-result.ts';
import { findRequestedRetry, type RetryTime } from './api/job-errors.ts';
import type { RegistryCondition } from '../../state/registry/api/registry-backend.ts';
import type { RegistrySession } from '../../state/registry/api.ts';
import type { JobContext } from './job-context.ts';
import { countLosses, type EndedRecord, type RunChange, type RunRecord, withLease } from './machine/run-records.ts';
import { retryDelayMs } from '../../base/time/backoff.ts';
import { headToRun } from './job-records.ts';
import type { RunHead } from './machine/job-queue.ts';
import { isolationMs } from './machine/probation.ts';
import { progressToFields, readJobValue, resultToJobValue } from './job-values.ts';

/** Grace period for an aborted handler to end before its run is released. */
export const abortGraceMs = 2000;
/**
 * How long after a handler has succeeded the node keeps trying to store its result, even if the registry session is
 * lost.
 */
const lateResultMsMax = 600_000;

/**
 * Retry policy for an input that the schema rejects. A newer version of the program may accept it, so the pauses allow
 * five minutes for a deploy.
 */
const rejectedInputRetry = { countMax: 10, backoffMs: 1000, backoffMaxMs: 60_000 };

/** Maximum length of the error message that a waiting run stores while its job is full. */
const shortMessageLengthMax = 100;

/** A run that this node has claimed, in the registry or in a stream. */
export interface ClaimedRun {
  /**
   * The scheduling metadata of the run, with its stored record. Its `attempt` and `losses` already include this
   * attempt.
   */
  readonly head: RunHead;
  /** The fencing token of the claim, which is higher for each later attempt. */
  readonly token: number;
  readonly session: RegistrySession;
  /** Returns `run.condition`, a registry condition that is true only while the claim lasts. */
  readonly condition: () => RegistryCondition;
  /**
   * Stores the outcome, and invalidates `condition`. The caller retries if it rejects. Resolves with false if the claim
   * is gone.
   */
  readonly settle: (change: RunChange) => Promise<boolean>;
  /** True if the attempt has run elsewhere under a lease, and only its outcome remains to be stored. */
  readonly isContinued?: boolean;
  /** Returns true while the job is at one of its size limits in the registry. */
  readonly isJobFull?: () => boolean;
}

type Outcome = RunRecord | EndedRecord;

/**
 * One attempt of a run. `JobWorker` creates it for each claim, and it runs in two phases:
 * 1. `#execute` calls the handler, and returns the next record of the run: done, failed, or waiting for another
 *    attempt.
 * 2. `#storeOutcome` writes that record by compare-and-set on the claim's token, and retries while the registry session
 *    is valid.
 *
 * The attempt *holds* the run until it is aborted, the session becomes invalid, or phase 2 begins. Whatever a handler
 * returns or throws after that is ignored, because its work may be incomplete. The run is then put back as a handover,
 * unless the cause was a timeout, which is a failure.
 *
 * Claiming a run increments its `attempt`, so an attempt counts as a loss until phase 2 records something else. If the
 * process dies, the loss is therefore counted without any further write.
 */
export class JobAttempt {
  readonly token: number;
  /** Resolves when the attempt is over, with whether the result or error of the handler was stored. Never rejects. */
  readonly ended: Promise<boolean>;
  readonly #job: JobContext;
  readonly #claim: ClaimedRun;
  readonly #abort = new AbortController();
  /** Ends the wait of `#execute` for the handler. A listener on the signal would cost each attempt much more. */
  #stopWaiting: (() => void) | undefined;
  /** The record of the claimed run, with the latest progress. */
  #record: RunRecord;
  /**
   * The record to store if a proxy has abandoned the run: by `handBack` if its process never received the run, by
   * `lose` if that process is gone, or by `detach` if it continues without this node.
   */
  #abandonedRecord: RunRecord | undefined;
  /**
   * The latest write of the run's progress. A write stores whatever value is current when it begins, so values that are
   * reported before then need no write of their own.
   */
  #progress: { readonly stored: Promise<void>; hasBegun: boolean } | undefined;
  /**
   * False until the input is decoded and has passed the schema. An error before that does not come from the handler.
   */
  #isInputAccepted = false;
  /** True once the outcome is decided. The attempt can then no longer be aborted. */
  #hasOutcome = false;
  /** How the handler ended, if it did so while the run was held. Otherwise it may have left its work undone. */
  #completion: 'fulfilled' | 'rejected' | undefined;

  /** If `shouldRun` is false, the run is put back without calling the handler. */
  constructor(job: JobContext, claim: ClaimedRun, shouldRun: boolean) {
    this.token = claim.token;
    this.#job = job;
    this.#claim = claim;
    this.#record = headToRun(claim.head);
    this.ended = (shouldRun ? this.#execute() : Promise.resolve(this.#unattemptedRecord))
      .finally(onAbort(claim.session.lost, (reason) => this.abort(reason)))
      .then((outcome) => this.#storeOutcome(outcome));
  }

  abort(reason: ClusterError): void {
    if (this.#hasOutcome) return;
    this.#abort.abort(reason);
    this.#stopWaiting?.();
  }

  /** Aborts the handler because the store no longer has the claim. */
  revoke(): void {
    if (!this.#hasOutcome) {
      this.abort(new ClusterError('cancelled', 'the run was cancelled, or this node no longer holds it'));
    }
  }

  /** The record that puts the run back as if this attempt had never begun. */
  get #unattemptedRecord(): RunRecord {
    const { attempt, startedAtMs } = this.#record;
    return { ...this.#record, attempt: attempt - 1, startedAtMs: attempt > 1 ? startedAtMs : undefined };
  }

  #isHeld(): boolean {
    return this.#claim.session.isValid && !this.#abort.signal.aborted && !this.#hasOutcome;
  }

  async #execute(): Promise<Outcome> {
    const { settings, clock } = this.#job;
    // The record already counts this attempt as a loss.
    const losses = countLosses(this.#record) - 1;
    if (losses > settings.takeoversMax) return this.#fail(`the run lost its node ${losses} times; see takeoversMax`);
    const endIsolation = this.#claim.isContinued === true ? undefined : this.#beginIsolation(losses);
    const timeout = this.#startTimeout();
    // `runOutside` keeps the handler from inheriting the async context of whatever triggered the claim.
    const handlerSettled = Promise.allSettled([runOutside(() => this.#callHandler())]);
    await new Promise<void>((resolve) => {
      this.#stopWaiting = resolve;
      void handlerSettled.then(() => resolve());
    });
    timeout?.cancel();
    const isHeld = this.#isHeld();
    if (!isHeld) await endsInTime(clock, abortGraceMs, handlerSettled);
    endIsolation?.();
    if (timeout !== undefined && this.#abort.signal.reason === timeout.error) return this.#failAttempt(timeout.error);
    if (!isHeld) {
      this.#job.countAttempt('aborted');
      return this.#abandonedRecord ?? this.#toWaitingRecord({ handovers: this.#record.handovers + 1 });
    }
    const [handlerResult] = await handlerSettled;
    this.#completion = handlerResult.status;
    if (handlerResult.status === 'fulfilled') return this.#succeed(handlerResult.value);
    // If the schema has rejected the input, no handler has run, and the run is put back for later. That counts as a
    // handover, so the number of handovers limits how often it happens.
    const canDeferInput = !this.#isInputAccepted && this.#record.handovers < rejectedInputRetry.countMax;
    return canDeferInput ? this.#deferRejectedInput(handlerResult.reason) : this.#failAttempt(handlerResult.reason);
  }

  /**
   * Isolates a run that may have crashed its earlier workers: for a limited time, this node starts no other run.
   * Returns the function that ends the isolation, or `undefined` if the run needs none.
   */
  #beginIsolation(losses: number): (() => void) | undefined {
    const { settings, isolation: probation, name: job, logger } = this.#job;
    const durationMs = isolationMs(losses, settings.takeoversMax);
    if (durationMs === 0) return undefined;
    const text = 'a run may have crashed its workers, so it is tried alone: its worker begins no other run meanwhile';
    logger.warn(text, { job, id: this.#record.id, losses, durationMs });
    return probation.begin(job, durationMs);
  }

  /** Puts back a run whose input was rejected. No handler has run, so this does not count as a failure. */
  #deferRejectedInput(error: unknown): Outcome {
    const { logger, clock } = this.#job;
    const { handovers } = this.#record;
    this.#job.countAttempt('retried');
    logger.warn('a schema refused the input of a job; the run waits for a newer version', this.#toLogFields(error));
    const dueAtMs = clock.wallMs() + retryDelayMs(rejectedInputRetry, handovers);
    const lastError = this.#toRetryError(error);
    return this.#toWaitingRecord({ handovers: handovers + 1, dueAtMs, refusal: lastError.message, lastError });
  }

  #startTimeout(): { readonly error: ClusterError; readonly cancel: () => void } | undefined {
    const { clock, settings } = this.#job;
    const { timeoutMs } = settings;
    if (timeoutMs === undefined) return undefined;
    const error = createTimeoutError(timeoutMs);
    return { error, cancel: clock.setTimer(after(clock.now(), timeoutMs), () => this.abort(error)) };
  }

  /** Decodes and validates the input, and calls the handler. */
  async #callHandler(): Promise<unknown> {
    // The input is stored as JSON. If JSON would change it, such as a `Date`, the record also has it as MessagePack.
    const { id, input: inputAsJson, packed: inputAsMsgpack, attempt } = this.#record;
    const { name, input: schema, contexts, clock, settings } = this.#job;
    const deadlineAt = clock.now() + (settings.timeoutMs ?? Infinity);
    // The handler gets a copy, so that the next attempt has the original even if this one changes its input.
    const copy = readJobValue(inputAsJson, inputAsMsgpack);
    // Await even without a schema, so that the handler never runs inside the constructor. The handler might stop the
    // job, and the worker can only wait for this attempt once the constructor has returned it.
    const input = await (schema === undefined ? copy : checkValue(schema, copy, `the input of ${name}`));
    this.#isInputAccepted = true;
    const isHeld = (): boolean => this.#isHeld();
    const { condition } = this.#claim;
    const sinceMs = clock.wallMs();
    const controls: Omit<ProxyRun, keyof ActiveJobRun> = {
      detach: (lease) => this.#detach(lease, sinceMs),
      handBack: () => this.#abandon(this.#unattemptedRecord),
      // No count changes, so the attempt remains counted as a loss.
      lose: () => this.#abandon(this.#toWaitingRecord({})),
      ended: this.ended,
    };
    const run: ActiveJobRun = {
      id,
      input,
      attempt,
      token: this.token,
      signal: this.#abort.signal,
      progress: (value) => this.#reportProgress(value),
      get condition() {
        return condition();
      },
      get isHeld() {
        return isHeld();
      },
    };
    if (contexts === undefined) return this.#job.handler(run, controls);
    // Run the handler in an async context with the headers of the `start` call, so that its own calls inherit them and
    // the attempt's deadline.
    const inheritedDeadline = {
      signal: run.signal,
      remainingMs: () => Math.max(0, deadlineAt - clock.now()),
      isHandled: false,
    };
    const headers = toStringMap(this.#record.headers);
    try {
      return await contexts.handle({ kind: 'job', name, key: id, input, headers, limit: inheritedDeadline }, () =>
        this.#job.handler(run, controls),
      );
    } finally {
      // Timers and sockets that the handler has created keep its context. Release them from the attempt's deadline.
      inheritedDeadline.isHandled = true;
    }
  }

  /**
   * Ends the run with the handler's result. The work is done, so a result that is invalid or cannot be stored must not
   * cause a retry.
   */
  async #succeed(returned: unknown): Promise<Outcome> {
    const { name, output } = this.#job;
    try {
      return this.#endWithResult(
        output === undefined ? returned : await checkValue(output, returned, `the result of ${name}`),
      );
    } catch (error) {
      return this.#fail(error);
    }
  }

  #endWithResult(result: unknown): Outcome {
    const { createdAtMs, startedAtMs } = this.#record;
    if (result instanceof DiscardedResult) {
      return this.#toEndedRecord({ state: 'done', resultError: result.reason, createdAtMs, startedAtMs });
    }
    try {
      const { json, packed } = resultToJobValue(result);
      return this.#toEndedRecord({ state: 'done', result: json, packed, createdAtMs, startedAtMs });
    } catch (error) {
      const text = 'a run is done, but its result is lost: return a smaller value that a call could send, or nothing';
      this.#job.logger.error(text, this.#toLogFields(error));
      return this.#endWithResult(new DiscardedResult(codeToResultError(readField(error, 'code'))));
    }
  }

  #failAttempt(thrown: unknown): Outcome {
    const { logger, clock, settings } = this.#job;
    const requested = findRequestedRetry(thrown);
    if (typeof requested === 'object') return this.#postpone(thrown, requested);
    const failures = this.#record.failures + 1;
    if (requested === false || failures >= settings.retry.attempts) return this.#fail(thrown);
    this.#job.countAttempt('retried');
    logger.warn('a job has failed, and runs again', { ...this.#toLogFields(thrown), ...thrownToFields(thrown) });
    const dueAtMs = clock.wallMs() + retryDelayMs(settings.retry, failures - 1);
    return this.#toWaitingRecord({ failures, dueAtMs, lastError: this.#toRetryError(thrown) });
  }

  /** Puts the run back until the time that its handler has chosen. The next attempt has the same number as this one. */
  #postpone(thrown: unknown, time: RetryTime): Outcome {
    this.#job.countAttempt('retried');
    const dueAtMs = 'atMs' in time ? time.atMs : this.#job.clock.wallMs() + time.delayMs;
    return this.#toWaitingRecord({ attempt: this.#record.attempt - 1, dueAtMs, lastError: this.#toRetryError(thrown) });
  }

  /**
   * The error that a run stores while it awaits its next attempt. A size limit only refuses new runs, and an error with
   * its stacks can be many times larger than its run, so a failing backlog would otherwise fill the registry.
   */
  #toRetryError(thrown: unknown): ErrorRecord {
    const error = toErrorRecord(thrown);
    if (this.#claim.isJobFull?.() !== true) return error;
    return { name: error.name, message: error.message.slice(0, shortMessageLengthMax) };
  }

  #fail(error: unknown): Outcome {
    this.#job.logger.error('a job has failed', { ...this.#toLogFields(error), ...thrownToFields(error) });
    const lastError = toErrorRecord(error);
    return this.#toEndedRecord({ state: 'failed', error: lastError.message, run: { ...this.#record, lastError } });
  }

  /**
   * Returns the record that puts the run back into the queue. It clears `refusal`, the schema error of an earlier
   * attempt.
   */
  #toWaitingRecord(counts: Partial<RunRecord>): RunRecord {
    return { ...this.#record, refusal: undefined, ...counts };
  }

  #toEndedRecord(outcome: Omit<EndedRecord, 'id' | 'attempt' | 'node' | 'endedAtMs'>): EndedRecord {
    const { nodeName: node, clock } = this.#job;
    const { id, attempt } = this.#record;
    this.#job.countAttempt(outcome.state);
    return { id, attempt, node, endedAtMs: clock.wallMs(), ...outcome };
  }

  /**
   * Stores the run with a lease. That counts as a handover, because the worker may find no node in time. Its first
   * report takes the handover back, so that a later crash of the worker counts as a loss.
   */
  #detach(terms: Parameters<ProxyRun['detach']>[0], sinceMs: number): void {
    const { nodeName: node, clock } = this.#job;
    const { handovers } = this.#record;
    const record = this.#toWaitingRecord({ handovers: handovers + 1 });
    this.#abandon(withLease(record, { ...terms, node, sinceMs, handovers }, clock.wallMs()));
  }

  #abandon(record: RunRecord): void {
    if (!this.#isHeld()) return;
    this.#abandonedRecord = record;
    this.abort(new ClusterError('cancelled', 'the worker of the run is gone'));
  }

  #reportProgress(value: unknown): Promise<void> {
    this.#record = { ...this.#record, ...progressToFields(value) };
    if (this.#progress?.hasBegun === false) return this.#progress.stored;
    const write = async (): Promise<void> => {
      next.hasBegun = true;
      await this.#job.store.change({ ...this.#toChange(this.#record), keepsClaim: true });
    };
    const stored = Promise.resolve(this.#progress?.stored).then(() =>
      this.#writeWithRetries('progress', () => this.#isHeld(), write),
    );
    const next = { stored, hasBegun: false };
    this.#progress = next;
    return stored;
  }

  /** Stores the outcome, and resolves with whether a result or error of the handler was stored. */
  async #storeOutcome(outcome: Outcome): Promise<boolean> {
    const { session, settle, head } = this.#claim;
    const { clock, calls, store, warnings, name } = this.#job;
    this.#hasOutcome = true;
    const change = this.#toChange(outcome);
    // After the registry session is lost, keep trying only if the handler has succeeded. An error may have been caused
    // by the outage itself, and must not count towards the run's limit of failures.
    const canStoreLate = this.#completion === 'fulfilled';
    const untilMs = canStoreLate ? clock.now() + lateResultMsMax : -Infinity;
    const isStored = await this.#writeWithRetries(
      'outcome',
      () => session.isValid || (calls.isRunning && clock.now() < untilMs),
      async () => (await settle(change)) || (canStoreLate && store.storeLateOutcome(head, change)),
    );
    if (this.#completion === undefined) return false;
    if (isStored === true) return true;
    const why = session.isValid ? 'this node no longer holds the run' : 'this node has lost its registry session';
    warnings.warn('the outcome of a job is dropped; the run repeats unless it has ended', name, this.#toLogFields(why));
    return false;
  }

  #toChange(record: Outcome): RunChange {
    return { key: this.#claim.head.key, expected: 'claimed', version: this.token, record };
  }

  #writeWithRetries<T>(what: string, isNeeded: () => boolean, write: () => Promise<T>): Promise<T | undefined> {
    const { clock, logger } = this.#job;
    const onRetry = (error: unknown, attempt: number): void => {
      if (attempt === 1) logger.warn(`the ${what} of a job is not stored yet`, this.#toLogFields(error));
    };
    return retryWhile(clock, { budget: 'jobs', pause: 500, isWanted: isNeeded, onRetry }, write);
  }

  #toLogFields(error: unknown): Readonly<Record<string, unknown>> {
    return { job: this.#job.name, id: this.#record.id, attempt: this.#record.attempt, error };
  }
}

export function createTimeoutError(timeoutMs: number): ClusterError {
  return new ClusterError('deadline-exceeded', `the attempt has not ended within ${timeoutMs} ms; see timeout`);
}

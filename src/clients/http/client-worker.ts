import { onAbort } from '../../base/abort-listener.ts';
import { toErrorRecord } from '../../base/error-record.ts';
import { ClusterError, readField, withoutCode } from '../../base/errors.ts';
import { checkFunction } from '../../base/option-checks.ts';
import { retryDelayMs } from '../../base/time/backoff.ts';
import { every } from '../../base/time/every.ts';
import { sleep } from '../../base/time/waiting.ts';
import { toSentOptions, workOptions } from './client-options.ts';
import { createNodeRandom } from '../../io/nodejs/node-random.ts';
import { codeToResultError } from '../../features/jobs/api/machine/discarded-result.ts';
import { findRequestedRetry } from '../../features/jobs/api/job-errors.ts';
import type { SettledTask, WorkTask } from '../../features/workers/api.ts';
import type { ClientTask, WorkOptions, WorkRequest } from './client-types.ts';
import { bodyToError, type ConsoleRequests, toBody } from './console-requests.ts';
import { toFailureFields } from './failure-fields.ts';

const backoff = { backoffMs: 100, backoffMaxMs: 2000 };
/**
 * Maximum time for which a stopping worker retries an update of a task. Otherwise it would retry for a whole lease,
 * which can last hours.
 */
const stopRetryMaxMs = 30_000;
/** Error codes of a handler that are passed on to the caller of a service. */
const forwardedCodes = new Set(['invalid-value', 'unauthorized', 'not-found', 'conflict']);
/** Error codes that are not retried, because the same update would be refused again. */
const finalCodes = new Set(['invalid-value', 'invalid-options', 'too-large']);

/**
 * One item of a `work/settle` request: the result or error of a task, a renewal of its lease (`working`), or `stop` or
 * `busy` for the whole worker.
 */
type TaskUpdate = { readonly id: string } & Readonly<Record<string, unknown>>;

type LeaseState = 'held' | 'lost' | 'unknown';

interface RunningTask {
  readonly abort: AbortController;
  readonly ended: Promise<void>;
  /** The id of the session that sent the task. */
  readonly sessionId: string;
}

/**
 * Runs one call of `client.work`, with which a program outside the cluster handles job runs, stream records, calls or
 * events over HTTP. Each arrives as a *task* under a *lease*, a time limit after which the node abandons the task
 * unless the lease is renewed.
 *
 * The worker reads tasks from the event stream of `work/take`, and reconnects unless the request is a poll, that is,
 * has `limit` or `wait`. For each task it runs the handler, renews the lease every third of its length, and sends the
 * outcome to `work/settle`. Tasks outlive the connection that delivered them.
 *
 * A node keeps a *session* for the worker, which a reconnect resumes. If the session has ended, the worker gets a new
 * one, and reports there how many tasks it still has from earlier ones (`busy`), so that it gets no extra ones.
 */
export class ClientWorker {
  readonly #requests: ConsoleRequests;
  readonly #request: WorkRequest;
  readonly #handler: (task: ClientTask) => unknown;
  readonly #options: WorkOptions;
  readonly #concurrency: number;
  readonly #running = new Map<string, RunningTask>();
  /**
   * Resumes the tasks that wait because `concurrency` handlers are running. The node replaces a task that it has
   * withdrawn, even if its handler still runs.
   */
  readonly #waiting: (() => void)[] = [];
  readonly #random = createNodeRandom();
  /** Number of further handlers that may start. It is negative while tasks wait in `#waiting`. */
  #freeCount: number;
  /** Length of a lease. It is 0 until a node has accepted the request. */
  #leaseMs = 0;
  /** Number of reconnects since a node last accepted the request. It sets the backoff. */
  #failures = 0;
  /** The id from the last event `ready`. */
  #sessionId = '';
  /** The id of the session's last task, or of the session until it has sent one. */
  #lastId = '';
  /** The number of tasks from earlier sessions that the current one knows of. */
  #reportedBusy = 0;
  /** Closes the latest request for tasks. */
  #connection: AbortController | undefined;

  constructor(
    requests: ConsoleRequests,
    request: WorkRequest,
    handler: (task: ClientTask) => unknown,
    options: WorkOptions,
  ) {
    checkFunction('the handler', handler);
    this.#requests = requests;
    this.#request = request;
    this.#handler = handler;
    this.#options = workOptions.read('client.work', options);
    this.#concurrency = request.concurrency ?? Number(readField(request, 'limit') ?? 1);
    this.#freeCount = this.#concurrency;
  }

  get #isStopping(): boolean {
    return this.#options.signal?.aborted === true;
  }

  /** True for a job or a consumer, whose outcomes are stored instead of being passed to a caller. */
  get #isOutcomeStored(): boolean {
    return (readField(this.#request, 'job') ?? readField(this.#request, 'stream')) !== undefined;
  }

  async run(): Promise<void> {
    const isPoll = ['limit', 'wait', 'waitMs'].some((name) => readField(this.#request, name) !== undefined);
    try {
      if (this.#options.signal?.aborted === true) return;
      // A worker that is stopped during the pause reconnects once more, because its session may have queued tasks.
      for (;;) {
        await (isPoll ? this.#receiveTasks() : this.#resume()).catch((error: unknown) => {
          // Only a long-running worker that a node has accepted at least once reconnects.
          if (isPoll || this.#leaseMs === 0) throw error;
          this.#report(error);
        });
        if (isPoll || this.#isStopping) return;
        await this.#pause(this.#failures++);
      }
    } finally {
      await Promise.all(Array.from(this.#running.values(), ({ ended }) => ended));
    }
  }

  #resume(): Promise<void> {
    return this.#receiveTasks({ resume: this.#lastId, busy: Math.min(this.#running.size, this.#concurrency) });
  }

  async #receiveTasks(resumption?: { readonly resume: string; readonly busy: number }): Promise<void> {
    const { signal } = this.#options;
    const connection = new AbortController();
    this.#connection = connection;
    let unlisten: (() => void) | undefined;
    let lastEvent: string | undefined;
    // The node sends these events: `ready` when it has accepted the request, `task` for each task, `cancel` to withdraw
    // a task, and `failed` with an error that ends the response.
    const receive = (name: string, json: string): void => {
      const data: WorkTask & { readonly leaseMs: number } = JSON.parse(json);
      lastEvent = name;
      if (name === 'failed') throw bodyToError(data);
      if (name === 'cancel') this.#running.get(data.id)?.abort.abort(lostError());
      else if (name === 'task') {
        const abort = new AbortController();
        this.#lastId = data.id;
        this.#running.set(data.id, { abort, ended: this.#runTask(data, abort), sessionId: this.#sessionId });
      } else if (name === 'ready') {
        [this.#leaseMs, this.#failures] = [data.leaseMs, 0];
        if (data.id !== this.#sessionId) {
          [this.#sessionId, this.#lastId, this.#reportedBusy] = [data.id, data.id, resumption?.busy ?? 0];
          void this.#reportBusy();
        }
        // When the user stops the worker, ask the node to end the response. Closing the connection here could lose a
        // task that is in transit. In this event, `id` identifies the worker and not a task.
        unlisten = signal && onAbort(signal, () => void this.#sendUpdate({ id: data.id, stop: true }, connection));
      }
    };
    try {
      await this.#requests.follow(
        'work/take',
        toBody({ ...toSentOptions(this.#request), ...resumption }),
        connection,
        receive,
      );
    } catch (error) {
      // Proxies limit the duration of a response. That is no failure, because the next one resumes it.
      const isCut = lastEvent !== undefined && lastEvent !== 'failed' && readField(error, 'code') === 'link-lost';
      if (!isCut || resumption === undefined) throw error;
    } finally {
      unlisten?.();
    }
  }

  /** Frees the places of the tasks from earlier sessions that have ended. Reports errors instead of rejecting. */
  async #reportBusy(): Promise<void> {
    if (this.#reportedBusy === 0 || this.#isStopping) return;
    const busy = [...this.#running.values()].filter(({ sessionId }) => sessionId !== this.#sessionId).length;
    if (busy >= this.#reportedBusy) return;
    const [id, previous] = [this.#sessionId, this.#reportedBusy];
    this.#reportedBusy = busy;
    const status = await this.#sendWithRetries({ id, busy }).catch((error: unknown) => this.#report(error));
    if (status === 'held' || id !== this.#sessionId || this.#options.signal?.aborted === true) return;
    // The session may never send another task, so reconnect, which carries `busy` too. That number includes the
    // session's own tasks, so the end of the next task also repeats the report.
    this.#reportedBusy = Math.max(this.#reportedBusy, previous);
    this.#connection?.abort(new ClusterError('link-lost', 'the node has not confirmed the free places of the worker'));
  }

  async #runTask(task: WorkTask, abort: AbortController): Promise<void> {
    const { id } = task;
    const stopRenewing = every(
      this.#requests.clock,
      this.#leaseMs / 3,
      () => void this.#sendUpdate({ id, working: true }, abort),
    );
    if (this.#freeCount-- <= 0) await new Promise<void>((resolve) => void this.#waiting.push(resolve));
    try {
      abort.signal.throwIfAborted();
      const progress = (value: unknown): Promise<void> =>
        this.#sendUpdate({ id, working: true, progress: value }, abort);
      const result = await this.#handler({ ...task, signal: abort.signal, progress });
      stopRenewing();
      if ((await this.#sendResult(id, result)) === 'lost' && !abort.signal.aborted) this.#report(lostError());
    } catch (thrown) {
      stopRenewing();
      // A handler that chooses the time of its retry has not failed.
      if (!abort.signal.aborted && typeof findRequestedRetry(thrown) !== 'object') this.#report(thrown);
      await this.#sendFailure(id, thrown, abort);
    }
    this.#running.delete(id);
    void this.#reportBusy();
    this.#freeCount += 1;
    this.#waiting.shift()?.();
  }

  /** As on a node, work that is done is not repeated because its result cannot be stored. */
  async #sendResult(id: string, result: unknown): Promise<LeaseState> {
    // Nobody reads the result of a consumer.
    if (readField(this.#request, 'stream') !== undefined) return this.#sendWithRetries({ id });
    try {
      return await this.#sendWithRetries({ id, result });
    } catch (cause) {
      if (!this.#isOutcomeStored) throw cause;
      const { code } = ClusterError.from(cause, 'invalid-value');
      this.#report(new ClusterError(code, 'the result of a job is not kept: return a small JSON value', { cause }));
      return this.#sendWithRetries({ id, resultError: codeToResultError(code) });
    }
  }

  async #sendFailure(id: string, thrown: unknown, controller: AbortController): Promise<void> {
    const { code, details } = ClusterError.from(thrown, 'handler-failed');
    const { message } = toErrorRecord(thrown);
    // A caller gets a new error, whose message begins with its own code.
    const update = this.#isOutcomeStored
      ? { id, error: message }
      : { id, error: withoutCode(message), ...(forwardedCodes.has(code) && { code, details }) };
    await this.#sendUpdate({ ...update, ...toFailureFields(thrown) }, controller);
  }

  /**
   * Sends an update. If the lease turns out to be lost, or may be, it aborts `controller`, which cancels the handler or
   * closes the connection. Reports errors instead of rejecting.
   */
  async #sendUpdate(update: TaskUpdate, controller: AbortController): Promise<void> {
    try {
      if ((await this.#sendWithRetries(update)) !== 'held') controller.abort(lostError());
    } catch (error) {
      this.#report(error);
    }
  }

  /**
   * Sends an update, retrying for the length of a lease. Returns `held` if the worker still had the task's lease,
   * `lost` if not, and `unknown` if the node never confirmed. Rejects if the update can never be accepted.
   */
  async #sendWithRetries(update: TaskUpdate): Promise<LeaseState> {
    const { clock } = this.#requests;
    const body = toBody({ tasks: [update] });
    const leaseEndMs = clock.now() + this.#leaseMs;
    for (let failures = 0, untilMs = leaseEndMs; clock.now() < untilMs; await this.#pause(failures++)) {
      if (this.#isStopping) untilMs = Math.min(untilMs, clock.now() + stopRetryMaxMs);
      try {
        const { tasks } = await this.#requests.request<{ tasks: [SettledTask] }>('work/settle', body, {
          timeoutMs: Math.min(this.#requests.timeoutMs, this.#leaseMs / 3),
        });
        const [{ status, error }] = tasks;
        if (error !== undefined) this.#report(new ClusterError('remote', error));
        if (status !== 'retry') return status === 'ok' ? 'held' : 'lost';
      } catch (error) {
        if (finalCodes.has(String(readField(error, 'code')))) throw error;
        if (failures === 0) this.#report(error);
      }
    }
    this.#report(new ClusterError('deadline-exceeded', `the node has not confirmed the update of ${update.id}`));
    // An unconfirmed renewal counts as `held` while the lease is still valid, because aborting the handler would fail
    // its attempt needlessly.
    return 'working' in update && clock.now() < leaseEndMs ? 'held' : 'unknown';
  }

  #pause(failures: number): Promise<void> {
    return sleep(this.#requests.clock, retryDelayMs(backoff, failures, this.#random));
  }

  #report(error: unknown): void {
    const { onError = (warning) => process.emitWarning(warning) } = this.#options;
    onError(ClusterError.from(error, 'handler-failed'));
  }
}

function lostError(): ClusterError {
  return new ClusterError('cancelled', 'the task was cancelled, or its lease was lost');
}

/**
 * The node's side of one *worker*, a program that takes tasks over HTTP. A *source* produces the tasks: a job, a stream
 * consumer, a service or a group of the bus. The worker holds each task under a *lease*, a time limit within which it
 * must report the outcome or renew the lease, so that the tasks of a dead worker do not stay with it.
 */
import { onAbort } from '../../base/abort-listener.js';
import type { CancelToken } from '../../base/cancel.js';
import { after, type CancelTimer, type Clock } from '../../base/clock.js';
import { ClusterError, errorText } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import { Alarm } from '../../base/time/alarm.js';
import { endsInTime, sleep } from '../../base/time/waiting.js';
import { errorToBody, toMessage, toMessageAffixes } from '../../host/operations/live.js';
import { writeJsonToSend } from '../../io/codec/json-writer.js';
import type { Metrics } from '../../io/metrics/api.js';
import type { SettledTask, WorkTask } from './api.js';
import type { SettleEntry, Take } from './options.js';
import type { PendingOutcomes } from './pending-outcomes.js';
import { toLeaseHolder, type WorkId, writeWorkId } from './work-permissions.js';
import { workerMetrics } from './worker-metrics.js';

/** A task that a source offers to a worker. */
export interface Offer {
  readonly task: Omit<WorkTask, 'id'>;
  /** Aborted when the source no longer needs the outcome. */
  readonly signal?: AbortSignal;
  readonly progress?: (value: unknown) => Promise<void>;
  /** Resolves with whether the source has stored the outcome. It MUST NOT reject. */
  readonly stored?: Promise<boolean>;
}

/**
 * How a task ended.
 * - `done`, `failed`: the worker reported a result or an error. A task that cannot be encoded also fails.
 * - `lost`: the lease expired or the session was aborted. The worker may have begun the task.
 * - `detached`: the node stops while the worker holds the task. `holder` names the worker's lease.
 * - `returned`: the task was never sent, so the worker has certainly not begun it.
 * - `cancelled`: the source no longer needs the outcome.
 */
export type Outcome =
  | { readonly kind: 'done'; readonly result: unknown }
  | { readonly kind: 'detached'; readonly error: ClusterError; readonly holder: string }
  | { readonly kind: 'failed' | 'lost' | 'returned' | 'cancelled'; readonly error: ClusterError };

export interface SessionParts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly id: WorkId;
  readonly user: string;
  /** Remembers outcomes while their source stores them, so that a worker can repeat its report. */
  readonly pending: PendingOutcomes;
  /**
   * Counts the memory of a task's value against the worker's quota, until the returned function is called. Throws if
   * the worker has no permission or quota for it.
   */
  readonly admit: (value: unknown) => () => void;
  /** Called with the worker's concurrency minus the cancelled tasks that it still holds. */
  readonly onCapacity: (count: number) => void;
  /** Called once, when the source must stop offering tasks. */
  readonly onWithdrawn: () => void;
  /** Called once, when the response has ended and no lease is left. */
  readonly onEnded: () => void;
}

interface OpenTask extends Offer {
  readonly id: string;
  /** Resolves the offer with its outcome. Only the first call counts. */
  readonly end: (outcome: Outcome) => void;
  cancelLease?: CancelTimer;
}

/** Writes to the worker's response. Returns false if that is not possible now. */
type Send = (text: string | Uint8Array) => boolean;

/**
 * Maximum number of tasks queued for a busy worker. Calls and events have no backpressure, so further ones are refused.
 */
export const waitingTasksMax = 1024;
/** Time for which a long poll (`waitMs`) collects further tasks after its first one. */
const collectMs = 50;
/** Delay before retrying a write to a worker that reads too slowly. */
const slowClientPauseMs = 20;
/** Maximum time that the response to a renewal waits for the progress to be stored. */
const progressTimeoutMs = 500;

/**
 * One streaming response of `take`, and the leases of its tasks, which outlive the response. A source calls `offer`,
 * `run` sends the tasks to the worker, and the worker's `settle` requests renew or end their leases.
 *
 * States, which only advance:
 * - `open`: accepts offers and sends them.
 * - `draining`: accepts no offers, and still sends the queued ones.
 * - `closed`: the response has ended and the queued tasks were returned. Leases can still be renewed and settled.
 * - `ended`: closed, and no lease is left.
 *
 * Invariants:
 * - Every offer gets exactly one outcome.
 * - At most `concurrency` tasks are leased. A lease starts when the task has been sent.
 * - An expired lease closes the session, so that a dead worker gets no more tasks.
 */
export class WorkerSession {
  readonly concurrency: number;
  readonly #parts: SessionParts;
  /** The worker's request. With `waitMs` it is a long poll, and with `limit` it ends after that many tasks. */
  readonly #request: Take;
  /** Tasks that were offered and not sent yet, oldest first. */
  readonly #waiting = new Set<OpenTask>();
  /**
   * Tasks that the worker holds, by id. A cancelled task keeps its lease until the worker settles it. Otherwise, if the
   * callers of a frozen worker always timed out first, no lease would ever expire, and the worker would keep getting
   * tasks.
   */
  readonly #leased = new Map<string, OpenTask>();
  /** Leased tasks that their source has cancelled. */
  readonly #cancelled = new Set<OpenTask>();
  /** Drains the session when a long poll (`waitMs`) is over. */
  readonly #longPollTimer: Alarm;
  #state: 'open' | 'draining' | 'closed' | 'ended' = 'open';
  /** If set, the response ends with the event `failed` instead of `end`. */
  #failure: ClusterError | undefined;
  #offerCount = 0;
  /** Writes to the response, and returns false if that is not possible now. Set only while `run` is sending. */
  #send: Send | undefined;
  /** Resumes the loop of `run`. */
  #wake: (() => void) | undefined;

  constructor(take: Take, parts: SessionParts) {
    this.#request = take;
    this.#parts = parts;
    this.concurrency = Math.min(take.concurrency ?? take.limit ?? 1, take.limit ?? Infinity);
    this.#longPollTimer = new Alarm(parts.clock, () => this.drain());
  }

  get isOpen(): boolean {
    return this.#state === 'open';
  }

  get #isSending(): boolean {
    return this.#state === 'open' || this.#state === 'draining';
  }

  /** Queues a task and resolves with its outcome. Never rejects. */
  async offer(offer: Offer): Promise<Outcome> {
    const outcome = await this.#offer(offer);
    workerMetrics.tasks.in(this.#parts.metrics, { outcome: outcome.kind }).add(1);
    return outcome;
  }

  /** Writes the response until the session is closed. `disconnected` is cancelled when the worker disconnects. */
  async run(send: Send, disconnected: CancelToken): Promise<void> {
    const { clock, id } = this.#parts;
    const { leaseMs, waitMs = Infinity } = this.#request;
    const wait = (resolve: () => void): void => void (this.#wake = resolve);
    disconnected.listen(() => this.close());
    this.#send = send;
    this.#longPollTimer.set(clock.now() + waitMs);
    send(toMessage('ready', { id: writeWorkId(id, 0), leaseMs }));
    while (this.#isSending) {
      const [task] = this.#waiting;
      if (task !== undefined && this.#leased.size < this.concurrency) await this.#deliver(task, send);
      else if (task === undefined && !this.isOpen) this.close();
      else await new Promise<void>(wait);
    }
    this.#send = undefined;
    if (!disconnected.cancelled) {
      send(this.#failure ? toMessage('failed', errorToBody(this.#failure)) : toMessage('end', null));
    }
  }

  /**
   * Applies a worker's report on one task: its outcome, a renewal (`working`), or `stop` for the whole session. It
   * takes effect synchronously, so reports are applied in order.
   */
  async settle(entry: SettleEntry, user: string): Promise<SettledTask> {
    const { id, progress } = entry;
    const isSameUser = user === this.#parts.user;
    // Task number 0 identifies the session itself.
    if (isSameUser && entry.stop === true && id === writeWorkId(this.#parts.id, 0)) {
      this.drain();
      return { id, status: 'ok' };
    }
    const task = isSameUser && entry.stop !== true ? this.#leased.get(id) : undefined;
    if (task === undefined) return { id, status: 'lost' };
    const isCancelled = this.#cancelled.has(task);
    if (entry.working === true) this.#startOrRenewLease(task);
    else this.#endLease(task, entryToOutcome(entry));
    if (isCancelled) return { id, status: 'lost' };
    if (entry.working !== true && task.stored !== undefined) {
      return this.#parts.pending.add(id, { user, leaseMs: this.#request.leaseMs, stored: task.stored });
    }
    return { id, status: 'ok', ...(await this.#storeProgress(task, progress)) };
  }

  /** Stops accepting offers, and ends the response after the queued tasks. */
  drain(): void {
    if (!this.isOpen) return;
    this.#state = 'draining';
    this.#longPollTimer.stop();
    this.#parts.onWithdrawn();
    this.#wake?.();
  }

  /** Ends the response immediately and returns the queued tasks. The leases stay. */
  close(failure?: ClusterError): void {
    if (!this.#isSending) return;
    this.drain();
    this.#state = 'closed';
    this.#failure ??= failure;
    for (const task of this.#waiting) task.end(createReturnedOutcome());
    this.#onChange();
  }

  /** Ends the response and all leases. */
  abort(error: ClusterError): void {
    this.close(error);
    for (const task of this.#leased.values()) this.#endLease(task, { kind: 'lost', error });
  }

  /** Ends the response, and leaves the leased tasks to their sources, because the node stops. */
  detach(): void {
    const error = new ClusterError('stopped', 'the node has stopped');
    this.close(error);
    for (const task of this.#leased.values()) {
      this.#endLease(task, { kind: 'detached', error, holder: toLeaseHolder(task.id, this.#parts.user) });
    }
  }

  async #offer(offer: Offer): Promise<Outcome> {
    if (this.#waiting.size >= waitingTasksMax) {
      return { kind: 'returned', error: new ClusterError('overloaded', 'too many tasks wait for the worker') };
    }
    const release = this.#reserveQuota(offer);
    if (release === undefined) return createReturnedOutcome();
    let unlisten: (() => void) | undefined;
    const outcome = await new Promise<Outcome>((resolve) => {
      const id = writeWorkId(this.#parts.id, (this.#offerCount += 1), offer.task.run);
      const end = (taskOutcome: Outcome): void => {
        this.#waiting.delete(task);
        resolve(taskOutcome);
      };
      const task: OpenTask = { ...offer, id, end };
      this.#waiting.add(task);
      unlisten = offer.signal && onAbort(offer.signal, (error) => this.#cancel(task, error));
      // End a long poll `collectMs` after its first task. `set` never postpones the timer, so later tasks do not extend
      // it.
      if (this.#request.waitMs !== undefined) this.#longPollTimer.set(this.#parts.clock.now() + collectMs);
      if (this.#offerCount === this.#request.limit) this.drain();
      this.#wake?.();
    });
    unlisten?.();
    release();
    return outcome;
  }

  /** Returns the function that releases the task's quota, or `undefined` if the session cannot accept the task. */
  #reserveQuota({ task }: Offer): (() => void) | undefined {
    try {
      return this.isOpen ? this.#parts.admit(task.value) : undefined;
    } catch (cause) {
      this.#failure = ClusterError.from(cause, 'internal');
      // Drain instead of closing, so that the tasks that did fit into the quota are still sent. Closing would return
      // them too, and a worker whose tasks quickly fill its quota would never get any.
      this.drain();
      return undefined;
    }
  }

  #cancel(task: OpenTask, error: ClusterError): void {
    task.end({ kind: 'cancelled', error });
    this.#wake?.();
    if (!this.#leased.has(task.id)) return;
    // A worker that misses this learns it from its next renewal.
    this.#send?.(toMessage('cancel', { id: task.id }));
    this.#cancelled.add(task);
    this.#notifyCapacity();
  }

  #notifyCapacity(): void {
    if (this.isOpen) this.#parts.onCapacity(this.concurrency - this.#cancelled.size);
  }

  async #deliver(task: OpenTask, send: Send): Promise<void> {
    const { clock } = this.#parts;
    const { value = null, ...rest } = task.task;
    const untilMs = clock.now() + this.#request.leaseMs;
    try {
      const text = await writeJsonToSend(clock, { id: task.id, ...rest, value }, toMessageAffixes('task'));
      while (this.#waiting.has(task) && !send(text)) {
        if (clock.now() < untilMs) await sleep(clock, slowClientPauseMs);
        else this.close(new ClusterError('deadline-exceeded', 'the worker does not read its tasks'));
      }
      if (this.#waiting.delete(task)) this.#startOrRenewLease(task);
    } catch (error) {
      task.end({ kind: 'failed', error: ClusterError.from(error, 'invalid-value') });
    }
  }

  #startOrRenewLease(task: OpenTask): void {
    const { clock } = this.#parts;
    this.#leased.set(task.id, task);
    task.cancelLease?.();
    task.cancelLease = clock.setTimer(after(clock.now(), this.#request.leaseMs), () => this.#expire(task));
  }

  #expire(task: OpenTask): void {
    const { logger, user, id } = this.#parts;
    const error = new ClusterError('link-lost', `the worker has not renewed its lease of ${this.#request.leaseMs} ms`);
    // Log only the first expired lease of a session.
    if (this.#failure?.code !== error.code) {
      logger.warn('a worker has lost a lease: check that it runs, or raise lease', { user, work: id.name });
    }
    this.#failure = error;
    this.close();
    this.#endLease(task, { kind: 'lost', error });
  }

  async #storeProgress({ progress }: OpenTask, value: unknown): Promise<Pick<SettledTask, 'error'>> {
    if (value === undefined) return {};
    if (progress === undefined) return { error: 'only the run of a job has progress' };
    try {
      await endsInTime(this.#parts.clock, progressTimeoutMs, progress(value));
      return {};
    } catch (error) {
      return { error: errorText(error) };
    }
  }

  #endLease(task: OpenTask, outcome: Outcome): void {
    task.cancelLease?.();
    task.end(outcome);
    this.#leased.delete(task.id);
    if (this.#cancelled.delete(task)) this.#notifyCapacity();
    this.#onChange();
  }

  #onChange(): void {
    this.#wake?.();
    if (this.#state !== 'closed' || this.#leased.size > 0) return;
    this.#state = 'ended';
    this.#parts.onEnded();
  }
}

function createReturnedOutcome(): Outcome {
  return { kind: 'returned', error: new ClusterError('unavailable', 'the worker has left') };
}

export function entryToOutcome({ result, error, code, details }: SettleEntry): Outcome {
  if (error === undefined) return { kind: 'done', result };
  return { kind: 'failed', error: new ClusterError(code ?? 'remote', error.slice(0, 1000), { details }) };
}

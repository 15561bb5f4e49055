/**
 * The node's side of one *worker*, a program that takes tasks over HTTP. A *source* produces the tasks: a job, a stream
 * consumer, a service or a group of the bus. The worker holds each task under a *lease*, a time limit within which it
 * must report the outcome or renew the lease, so that the tasks of a dead worker do not stay with it.
 */
import { onAbort } from '../../base/abort-listener.ts';
import type { CancelToken } from '../../base/cancel.ts';
import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { ClusterError, errorText } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { Alarm } from '../../base/time/alarm.ts';
import { endsInTime, sleep } from '../../base/time/waiting.ts';
import { errorToBody, type SendEvents, toMessage } from '../../host/operations/live.ts';
import type { Metrics } from '../../io/metrics/api.ts';
import type { SettledTask, WorkTask } from './api.ts';
import type { SettleEntry, Take } from './options.ts';
import type { PendingOutcomes } from './pending-outcomes.ts';
import { toReportedError } from './reported-error.ts';
import type { Resumption } from './wires.ts';
import { readWorkId, toLeaseHolder, type WorkId, writeWorkId } from './work-permissions.ts';
import { workerMetrics } from './worker-metrics.ts';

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
 *   `error` is for the caller of a service, and `thrown` for a job or a consumer.
 * - `lost`: the lease expired or the session was aborted. The worker may have begun the task.
 * - `detached`: the node stops while the worker holds the task. `holder` names the worker's lease.
 * - `returned`: the task was never sent, so the worker has certainly not begun it.
 * - `cancelled`: the source no longer needs the outcome.
 */
export type Outcome =
  | { readonly kind: 'done'; readonly result: unknown; readonly resultError?: SettleEntry['resultError'] }
  | { readonly kind: 'detached'; readonly error: ClusterError; readonly holder: string }
  | { readonly kind: 'failed'; readonly error: ClusterError; readonly thrown?: Error }
  | { readonly kind: 'lost' | 'returned' | 'cancelled'; readonly error: ClusterError };

export interface SessionParts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly id: WorkId;
  readonly user: string;
  /** The request that a `Resumption` must have. */
  readonly request: string;
  /** Remembers outcomes while their source stores them, so that a worker can repeat its report. */
  readonly pending: PendingOutcomes;
  /**
   * Counts the memory of a task's value against the worker's quota, until the returned function is called. Throws if
   * the worker has no permission or quota for it.
   */
  readonly admit: (value: unknown) => () => void;
  /** Called when `capacity` has changed. */
  readonly onCapacity: (count: number) => void;
  /** Stops the source, and resolves when it has offered the tasks that it was already fetching. */
  readonly pause: () => Promise<void> | undefined;
  /** Called once, when the source must stop offering tasks. */
  readonly onWithdrawn: () => void;
  /** Called once, when the response has ended and no lease is left. */
  readonly onEnded: () => void;
}

interface OpenTask extends Offer {
  readonly id: string;
  /** The position among the offers, from 1. Tasks are sent in this order. */
  readonly number: number;
  /** Resolves the offer with its outcome. Only the first call counts. */
  readonly end: (outcome: Outcome) => void;
  cancelLease?: CancelTimer;
}

/** Writes to the worker's response. Returns false if that is not possible now. */
type Send = (text: string) => boolean;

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
/** Time for which a session waits for its worker to reconnect. It also delays the queued tasks of a dead worker. */
const reconnectMs = 3000;
/** Time in which the other nodes learn of a worker's new session, so that the old one can pass its queue on. */
const successorMs = 250;

/**
 * The streaming response of `take`, and the leases of its tasks, which outlive the response. A source calls `offer`,
 * `run` sends the tasks to the worker, and the worker's `settle` requests renew or end their leases. If the request has
 * `resume`, the session also outlives a broken response: it queues the offers until the worker resumes it in a new one.
 *
 * States, which only advance:
 * - `open`: accepts offers and sends them.
 * - `draining`: accepts no offers, and still sends the queued ones.
 * - `closed`: the response has ended and the queued tasks were returned. Leases can still be renewed and settled.
 * - `ended`: closed, and no lease is left.
 *
 * Invariants:
 * - Every offer gets exactly one outcome.
 * - At most `concurrency` tasks are leased, less those that the worker has from earlier sessions (`busy`).
 * - A lease starts when the task has been sent.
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
  /** Cancels the timer that closes the session if the worker does not resume it in time. */
  #cancelClose: CancelTimer | undefined;
  /** Number of tasks that the worker has from earlier sessions. It only falls, so reports may arrive in any order. */
  #busyCount: number;
  /** True from the end of a response until the next one, and at the end of a long poll. */
  #isPaused = false;
  /** The number of the last task to send. Finite once the node stops, and the worker has to move to another one. */
  #lastNumberToSend = Infinity;
  /** The last value that was passed to `onCapacity`. */
  #notifiedCapacity: number;
  #state: 'open' | 'draining' | 'closed' | 'ended' = 'open';
  /** If set, the response ends with the event `failed` instead of `end`. */
  #failure: ClusterError | undefined;
  #offerCount = 0;
  /** Writes to the response, and returns false if that is not possible now. Set only while a response is open. */
  #send: Send | undefined;
  /** Resumes the loop of `run`. */
  #wake: (() => void) | undefined;

  constructor(take: Take, parts: SessionParts) {
    this.#request = take;
    this.#parts = parts;
    this.concurrency = take.concurrency ?? take.limit ?? 1;
    this.#longPollTimer = new Alarm(parts.clock, () => void this.#endLongPoll());
    this.#busyCount = take.busy ?? 0;
    this.#notifiedCapacity = this.capacity;
  }

  /** The number of tasks that the source may have with this session, including those that it has offered already. */
  get capacity(): number {
    if (this.#isPaused) return 0;
    const { limit = Infinity } = this.#request;
    // A cancelled task takes a place at the worker, although its source no longer counts it.
    const places = this.concurrency - this.#busyCount - this.#cancelled.size;
    const openCount = this.#waiting.size + this.#leased.size - this.#cancelled.size;
    return Math.max(0, Math.min(places, openCount + limit - this.#offerCount));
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

  /**
   * Writes a response until the session is closed or has another response. `disconnected` is cancelled when the worker
   * disconnects. The leased tasks after `lastNumber` were lost with an earlier response, and are sent again.
   */
  async run(send: Send, disconnected: CancelToken, lastNumber = 0): Promise<void> {
    const { clock, id } = this.#parts;
    const { leaseMs, waitMs = Infinity } = this.#request;
    const isCurrent = (): boolean => this.#send === send;
    [this.#send, this.#isPaused] = [send, false];
    this.#cancelClose?.();
    // This also wakes the loop of the previous response, which then ends.
    this.#onChange();
    disconnected.listen(() => (isCurrent() ? this.#disconnect() : undefined));
    this.#longPollTimer.set(clock.now() + waitMs);
    send(toMessage('ready', { id: writeWorkId(id, 0), leaseMs }));
    for (const task of this.#listLeasedAfter(lastNumber)) await this.#deliver(task, send);
    for (const task of this.#cancelled) send(toMessage('cancel', { id: task.id }));
    await this.#deliverQueued(send);
    if (!isCurrent()) return;
    this.#disconnect();
    send(this.#failure ? toMessage('failed', errorToBody(this.#failure)) : toMessage('end', null));
  }

  /** Returns the response that continues this session, or `undefined` if the worker needs a new session. */
  resume({ user, request, lastId, busy }: Resumption): SendEvents | undefined {
    if (this.#request.resume === undefined || user !== this.#parts.user || request !== this.#parts.request) {
      return undefined;
    }
    const { task: lastNumber } = readWorkId(lastId);
    if (this.#isSending && this.#lastNumberToSend === Infinity) {
      this.#lowerBusy(busy);
      return (send, disconnected) => this.run(send, disconnected, lastNumber);
    }
    this.#disconnect(successorMs);
    // The worker has never seen these tasks. They go back to the head of the queue, which is about to be passed on.
    const queued = [...this.#waiting];
    this.#waiting.clear();
    for (const task of this.#listLeasedAfter(lastNumber)) {
      if (!this.#isSending || this.#cancelled.has(task)) this.#endLease(task, createReturnedOutcome());
      else {
        task.cancelLease?.();
        this.#leased.delete(task.id);
        this.#waiting.add(task);
      }
    }
    for (const task of queued) this.#waiting.add(task);
    return undefined;
  }

  /**
   * Applies a worker's report on one task: its outcome, a renewal (`working`), or `stop` or `busy` for the session. It
   * takes effect synchronously, so reports are applied in order.
   */
  async settle(entry: SettleEntry, user: string): Promise<SettledTask> {
    const { id, progress, busy } = entry;
    const isSameUser = user === this.#parts.user;
    const isForSession = entry.stop === true || busy !== undefined;
    // Task number 0 identifies the session itself.
    if (isSameUser && isForSession && id === writeWorkId(this.#parts.id, 0)) {
      if (busy === undefined) this.drain();
      else this.#lowerBusy(busy);
      return { id, status: 'ok' };
    }
    const task = isSameUser && !isForSession ? this.#leased.get(id) : undefined;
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

  /**
   * Ends the response after the queued tasks, because the node stops. Calls and events are not stored, so their
   * session stays open until its worker has another one, and then passes on those that have arrived meanwhile.
   */
  handOver(): void {
    const { resume, service, group } = this.#request;
    if (resume === undefined || (service ?? group) === undefined) {
      this.drain();
      return;
    }
    this.#lastNumberToSend = Math.min(this.#lastNumberToSend, this.#offerCount);
    this.#wake?.();
  }

  /** Ends the response immediately and returns the queued tasks. The leases stay. */
  close(failure?: ClusterError): void {
    if (!this.#isSending) return;
    this.drain();
    this.#state = 'closed';
    this.#cancelClose?.();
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
      const task: OpenTask = { ...offer, id, number: this.#offerCount, end };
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
    const { capacity } = this;
    if (!this.isOpen || capacity === this.#notifiedCapacity) return;
    this.#notifiedCapacity = capacity;
    this.#parts.onCapacity(capacity);
  }

  #lowerBusy(count: number): void {
    this.#busyCount = Math.min(this.#busyCount, count);
    this.#onChange();
  }

  /** A run that is claimed and then returned would count towards the job's rate limit, so claims in flight are sent. */
  async #endLongPoll(): Promise<void> {
    this.#isPaused = true;
    await this.#parts.pause();
    this.drain();
  }

  /** Ends the current response. A session that can be resumed is closed only after `closeInMs`. */
  #disconnect(closeInMs = reconnectMs): void {
    const { clock } = this.#parts;
    this.#send = undefined;
    if (this.#request.resume === undefined) {
      this.close();
      return;
    }
    this.#isPaused = true;
    this.#cancelClose?.();
    if (this.#isSending) this.#cancelClose = clock.setTimer(after(clock.now(), closeInMs), () => this.close());
    this.#onChange();
  }

  /** The leased tasks that were sent after the one with this number. */
  #listLeasedAfter(number: number): readonly OpenTask[] {
    return [...this.#leased.values()].filter((task) => task.number > number);
  }

  /** Sends the queued tasks as places become free, until this response has to end. */
  async #deliverQueued(send: Send): Promise<void> {
    const wait = (resolve: () => void): void => void (this.#wake = resolve);
    while (this.#isSending && this.#send === send) {
      const [task] = this.#waiting;
      if (task === undefined && !this.isOpen) this.close();
      else if ((task?.number ?? Infinity) > this.#lastNumberToSend) return;
      else if (task && this.#leased.size + this.#busyCount < this.concurrency) await this.#deliver(task, send);
      else await new Promise<void>(wait);
    }
  }

  async #deliver(task: OpenTask, send: Send): Promise<void> {
    const { clock } = this.#parts;
    const { value = null, ...rest } = task.task;
    const untilMs = clock.now() + this.#request.leaseMs;
    try {
      const text = toMessage('task', { id: task.id, ...rest, value });
      const isDue = (): boolean => this.#send === send && (this.#waiting.has(task) || this.#leased.has(task.id));
      while (isDue()) {
        if (send(text)) {
          this.#waiting.delete(task);
          this.#startOrRenewLease(task);
          return;
        }
        if (clock.now() < untilMs) await sleep(clock, slowClientPauseMs);
        else this.close(new ClusterError('deadline-exceeded', 'the worker does not read its tasks'));
      }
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
    this.#cancelled.delete(task);
    this.#onChange();
  }

  #onChange(): void {
    this.#notifyCapacity();
    this.#wake?.();
    if (this.#state !== 'closed' || this.#leased.size > 0) return;
    this.#state = 'ended';
    this.#parts.onEnded();
  }
}

function createReturnedOutcome(): Outcome {
  return { kind: 'returned', error: new ClusterError('unavailable', 'the worker has left') };
}

export function entryToOutcome(entry: SettleEntry): Outcome {
  const { result, resultError, error, code, details } = entry;
  if (error === undefined) return { kind: 'done', result, resultError };
  const thrown = toReportedError(entry);
  // Without a code or details, the worker only passes on what its handler has thrown.
  const context = code === undefined && details === undefined ? { cause: thrown } : { details };
  return { kind: 'failed', error: new ClusterError(code ?? 'remote', error.slice(0, 1000), context), thrown };
}

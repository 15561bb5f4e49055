import { onAbort } from '../../base/abort-listener.js';
import type { CancelToken } from '../../base/cancel.js';
import { after, type CancelTimer, type Clock } from '../../base/clock.js';
import { ClusterError, errorText } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import { Alarm } from '../../base/time/alarm.js';
import { endsInTime, sleep } from '../../base/time/waiting.js';
import { errorToBody, toMessage, toMessageEnds } from '../../host/operations/live.js';
import { writeJsonToSend } from '../../io/codec/json-writer.js';
import type { Metrics } from '../../io/metrics/api.js';
import type { SettledTask, WorkTask } from './api.js';
import type { SettleEntry, Take } from './options.js';
import type { PendingOutcomes } from './pending-outcomes.js';
import { type WorkId, writeWorkId } from './work-rights.js';
import { workerMetrics } from './worker-metrics.js';

/** Work that a source has for a worker. */
export interface Offer {
  readonly task: Omit<WorkTask, 'id'>;
  /** Aborted when the source no longer wants the outcome. */
  readonly signal?: AbortSignal;
  readonly progress?: (value: unknown) => Promise<void>;
  /** Says whether the source has stored the outcome. It MUST NOT reject. */
  readonly stored?: Promise<boolean>;
}

/** `lost`: the worker may have begun the task. `returned`: it certainly has not. */
export type Outcome =
  | { readonly kind: 'done'; readonly result: unknown }
  | { readonly kind: 'failed' | 'lost' | 'returned' | 'cancelled'; readonly error: ClusterError };

/** What a session needs. */
export interface SessionParts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly id: WorkId;
  readonly user: string;
  readonly pending: PendingOutcomes;
  /** Counts a value for the login until the result is called. Throws if the login may not have it. */
  readonly admit: (value: unknown) => () => void;
  /** Called with the places that no cancelled task blocks. */
  readonly onCapacity: (count: number) => void;
  /** Called once, when the source must offer no more. */
  readonly onWithdrawn: () => void;
  /** Called once, when the response has ended and no lease is left. */
  readonly onEnded: () => void;
}

interface OpenTask extends Offer {
  readonly id: string;
  /** Only the first call counts. */
  readonly end: (outcome: Outcome) => void;
  cancelLease?: CancelTimer;
}

type Send = (text: string | Uint8Array) => boolean;

/** Calls and events cannot be slowed down, so this many wait for a busy worker. Further ones are refused. */
export const waitingTasksMax = 1024;
/** A poll collects further tasks for this time after its first one. */
const collectMs = 50;
const slowClientPauseMs = 20;
/** The answer to a renewal waits no longer for the progress to be stored. */
const progressMs = 500;

/** One response of `take`, and the leases of its tasks, which outlive it. */
export class WorkerSession {
  readonly concurrency: number;
  readonly #parts: SessionParts;
  readonly #take: Take;
  readonly #waiting = new Set<OpenTask>();
  /** A cancelled task stays until the worker settles it. Otherwise a frozen worker whose callers give up would never lose a lease. */
  readonly #leased = new Map<string, OpenTask>();
  readonly #cancelled = new Set<OpenTask>();
  readonly #poll: Alarm;
  /** `draining`: it takes no offers, and still sends those that wait. */
  #state: 'open' | 'draining' | 'closed' | 'ended' = 'open';
  #failure: ClusterError | undefined;
  #offerCount = 0;
  #send: Send | undefined;
  #wake: (() => void) | undefined;

  constructor(take: Take, parts: SessionParts) {
    this.#take = take;
    this.#parts = parts;
    this.concurrency = Math.min(take.concurrency ?? take.limit ?? 1, take.limit ?? Infinity);
    this.#poll = new Alarm(parts.clock, () => this.drain());
  }

  get isOpen(): boolean {
    return this.#state === 'open';
  }

  get #isSending(): boolean {
    return this.#state === 'open' || this.#state === 'draining';
  }

  /** Never rejects. */
  async offer(offer: Offer): Promise<Outcome> {
    const outcome = await this.#offer(offer);
    workerMetrics.tasks.in(this.#parts.metrics, { outcome: outcome.kind }).add(1);
    return outcome;
  }

  /** Writes the response. */
  async run(send: Send, gone: CancelToken): Promise<void> {
    const { clock, id } = this.#parts;
    const { leaseMs, waitMs = Infinity } = this.#take;
    const wait = (resolve: () => void): void => void (this.#wake = resolve);
    gone.listen(() => this.close());
    this.#send = send;
    this.#poll.set(clock.now() + waitMs);
    send(toMessage('ready', { id: writeWorkId(id, 0), leaseMs }));
    while (this.#isSending) {
      const [task] = this.#waiting;
      if (task !== undefined && this.#leased.size < this.concurrency) await this.#deliver(task, send);
      else if (task === undefined && !this.isOpen) this.close();
      else await new Promise<void>(wait);
    }
    this.#send = undefined;
    if (!gone.cancelled) send(this.#failure ? toMessage('failed', errorToBody(this.#failure)) : toMessage('end', null));
  }

  /** Takes effect before it returns its promise, so entries count in their order. */
  async settle(entry: SettleEntry, user: string): Promise<SettledTask> {
    const { id, progress } = entry;
    const isOwn = user === this.#parts.user;
    if (isOwn && entry.stop === true && id === writeWorkId(this.#parts.id, 0)) {
      this.drain();
      return { id, status: 'ok' };
    }
    const task = isOwn && entry.stop !== true ? this.#leased.get(id) : undefined;
    if (task === undefined) return { id, status: 'lost' };
    const isCancelled = this.#cancelled.has(task);
    if (entry.working === true) this.#lease(task);
    else this.#release(task, entryToOutcome(entry));
    if (isCancelled) return { id, status: 'lost' };
    if (entry.working !== true && task.stored !== undefined) {
      return this.#parts.pending.add(id, { user, leaseMs: this.#take.leaseMs, stored: task.stored });
    }
    return { id, status: 'ok', ...(await this.#report(task, progress)) };
  }

  /** Ends the response after the tasks that wait. */
  drain(): void {
    if (!this.isOpen) return;
    this.#state = 'draining';
    this.#poll.stop();
    this.#parts.onWithdrawn();
    this.#wake?.();
  }

  /** Ends the response now. The leases stay. */
  close(failure?: ClusterError): void {
    if (!this.#isSending) return;
    this.drain();
    this.#state = 'closed';
    this.#failure ??= failure;
    for (const task of this.#waiting) task.end(returned());
    this.#onChange();
  }

  /** Ends the leases too. */
  abort(error: ClusterError): void {
    this.close(error);
    for (const task of this.#leased.values()) this.#release(task, { kind: 'lost', error });
  }

  async #offer(offer: Offer): Promise<Outcome> {
    if (this.#waiting.size >= waitingTasksMax) {
      return { kind: 'returned', error: new ClusterError('overloaded', 'too many tasks wait for the worker') };
    }
    const release = this.#admit(offer);
    if (release === undefined) return returned();
    let unlisten: (() => void) | undefined;
    const outcome = await new Promise<Outcome>((resolve) => {
      const id = writeWorkId(this.#parts.id, (this.#offerCount += 1));
      const end = (own: Outcome): void => {
        this.#waiting.delete(task);
        resolve(own);
      };
      const task: OpenTask = { ...offer, id, end };
      this.#waiting.add(task);
      unlisten = offer.signal && onAbort(offer.signal, (error) => this.#cancel(task, error));
      if (this.#take.waitMs !== undefined) this.#poll.set(this.#parts.clock.now() + collectMs);
      if (this.#offerCount === this.#take.limit) this.drain();
      this.#wake?.();
    });
    unlisten?.();
    release();
    return outcome;
  }

  #admit({ task }: Offer): (() => void) | undefined {
    try {
      return this.isOpen ? this.#parts.admit(task.value) : undefined;
    } catch (cause) {
      this.#failure = ClusterError.from(cause, 'internal');
      // What was admitted is still sent, or a worker with large tasks would never get one.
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
    this.#tellCapacity();
  }

  #tellCapacity(): void {
    if (this.isOpen) this.#parts.onCapacity(this.concurrency - this.#cancelled.size);
  }

  async #deliver(task: OpenTask, send: Send): Promise<void> {
    const { clock } = this.#parts;
    const { value = null, ...rest } = task.task;
    const untilMs = clock.now() + this.#take.leaseMs;
    try {
      const text = await writeJsonToSend(clock, { id: task.id, ...rest, value }, toMessageEnds('task'));
      while (this.#waiting.has(task) && !send(text)) {
        if (clock.now() < untilMs) await sleep(clock, slowClientPauseMs);
        else this.close(new ClusterError('deadline-exceeded', 'the worker does not read its tasks'));
      }
      if (this.#waiting.delete(task)) this.#lease(task);
    } catch (error) {
      task.end({ kind: 'failed', error: ClusterError.from(error, 'invalid-value') });
    }
  }

  #lease(task: OpenTask): void {
    const { clock } = this.#parts;
    this.#leased.set(task.id, task);
    task.cancelLease?.();
    task.cancelLease = clock.setTimer(after(clock.now(), this.#take.leaseMs), () => this.#expire(task));
  }

  #expire(task: OpenTask): void {
    const { logger, user, id } = this.#parts;
    const error = new ClusterError('link-lost', `the worker has not renewed its lease of ${this.#take.leaseMs} ms`);
    if (this.#failure?.code !== error.code) {
      logger.warn('a worker has lost a lease: check that it runs, or raise lease', { user, work: id.name });
    }
    this.#failure = error;
    this.close();
    this.#release(task, { kind: 'lost', error });
  }

  async #report({ progress }: OpenTask, value: unknown): Promise<Pick<SettledTask, 'error'>> {
    if (value === undefined) return {};
    if (progress === undefined) return { error: 'only the run of a job has progress' };
    try {
      await endsInTime(this.#parts.clock, progressMs, progress(value));
      return {};
    } catch (error) {
      return { error: errorText(error) };
    }
  }

  #release(task: OpenTask, outcome: Outcome): void {
    task.cancelLease?.();
    task.end(outcome);
    this.#leased.delete(task.id);
    if (this.#cancelled.delete(task)) this.#tellCapacity();
    this.#onChange();
  }

  #onChange(): void {
    this.#wake?.();
    if (this.#state !== 'closed' || this.#leased.size > 0) return;
    this.#state = 'ended';
    this.#parts.onEnded();
  }
}

function returned(): Outcome {
  return { kind: 'returned', error: new ClusterError('unavailable', 'the worker has left') };
}

function entryToOutcome({ result, error, code, details }: SettleEntry): Outcome {
  if (error === undefined) return { kind: 'done', result };
  return { kind: 'failed', error: new ClusterError(code ?? 'remote', error.slice(0, 1000), { details }) };
}

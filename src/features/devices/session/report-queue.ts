import { after, type CancelTimer, type Clock } from '../../../base/clock.ts';
import { BoundedQueue } from '../../../base/collections/bounded-queue.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { Random } from '../../../base/random.ts';
import { type Backoff, retryDelayMs } from '../../../base/time/backoff.ts';
import type { MessageAttempts, MessageOutcome, ResendState } from '../api/device.ts';
import type { PublishedMessage } from './device-publisher.ts';
import type { Outcome } from './message-order.ts';
import type { Envelope } from './session-client.ts';

/** A report or event that a program has given to a session. */
export interface QueuedReport {
  readonly item: PublishedMessage;
  readonly id: string | undefined;
  /** The monotonic time until which the rate quota holds the next message back, or 0. */
  readonly pausesUntilMs: number;
  /** The session of its device. Once that has an `endError`, the message is no longer published. */
  readonly session: { readonly endError: ClusterError | undefined };
}

interface PendingReport {
  readonly report: QueuedReport;
  readonly sequence: number;
  readonly attempts: MessageAttempts;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

export interface ReportQueueDeps {
  readonly clock: Clock;
  readonly random: Random;
}

/** The client whose messages a queue has. */
export interface ReportSender {
  publish(item: PublishedMessage, envelope: Envelope): Outcome;
  /** The error for a message that can never be accepted. */
  toRefusal(outcome: MessageOutcome): ClusterError;
  /** Called when the oldest message has failed for `retryMsMax`. It MUST end the sessions, and then call `rejectAll`. */
  onStuck(): void;
}

/** Messages that await their confirmation together. The MQTT broker has the same default. */
const inFlightMax = 64;
const queuedMax = 10_000;
/** The broker closes a connection whose oldest message has waited this long. */
const retryMsMax = 60_000;
const backoff: Backoff = { backoffMs: 100, backoffMaxMs: 2000 };
/** Without sinks a report resolves immediately, so a loop that awaits each one would otherwise block the node. */
const messagesPerTurn = 512;
const noHeaders = Object.freeze({});

/**
 * Does for a program's sessions what an MQTT client does for itself: it keeps a window of messages in flight, and sends
 * those again, in order, that got `retry`. After the first `retry` it sends nothing until all others in flight have their
 * outcomes. `resends` makes the inbox refuse those that it has not published yet, so none overtakes a failed one.
 *
 * A message resolves only after all earlier ones have settled, because the acknowledgement of a device's message often
 * covers those too.
 */
export class ReportQueue {
  readonly #deps: ReportQueueDeps;
  readonly #sender: ReportSender;
  /** Messages that were never sent. Created on first need, because most sessions send each message immediately. */
  #queued: BoundedQueue<PendingReport> | undefined;
  /** Messages that are due again, before all queued ones. While `#resends.mustResend`, they are still being collected. */
  readonly #failed: PendingReport[] = [];
  #resends: ResendState = { mustResend: false };
  #inFlight = 0;
  #lastSequence = 0;
  #attempts = 0;
  /** When the first of the failures of the oldest pending message has happened. */
  #failingSinceMs = Infinity;
  /** Set while sending is paused. */
  #cancelPause: CancelTimer | undefined;
  #isSending = false;
  /** All messages up to this sequence number have settled. */
  #settledSequence = 0;
  /** The later messages that have their outcome, by sequence number. An accepted one has its `resolve`. */
  #finished: Map<number, (() => void) | undefined> | undefined;
  /** The callers of `whenSettled`, in the order of their `sequence`. */
  readonly #waiters: { readonly sequence: number; readonly resolve: () => void }[] = [];

  constructor(deps: ReportQueueDeps, sender: ReportSender) {
    this.#deps = deps;
    this.#sender = sender;
  }

  add(report: QueuedReport): Promise<void> {
    return new Promise((resolve, reject) => {
      const sequence = this.#lastSequence + 1;
      const pending = { report, sequence, attempts: { hasOneItem: true }, resolve, reject };
      if (
        sequence - this.#settledSequence > queuedMax + inFlightMax ||
        !(this.#queued ??= new BoundedQueue(queuedMax)).push(pending)
      ) {
        throw new ClusterError('overloaded', `${queuedMax} messages of the session wait: await each report or event`);
      }
      this.#lastSequence = sequence;
      this.#proceed();
    });
  }

  /** Resolves when the messages that are pending now have been accepted or rejected. */
  whenSettled(): Promise<void> {
    return new Promise((resolve) => {
      if (this.#settledSequence === this.#lastSequence) resolve();
      else this.#waiters.push({ sequence: this.#lastSequence, resolve });
    });
  }

  #settle({ sequence, resolve, reject }: PendingReport, error?: unknown): void {
    if (error !== undefined) reject(error);
    if (sequence > this.#settledSequence + 1) {
      (this.#finished ??= new Map()).set(sequence, error === undefined ? resolve : undefined);
      return;
    }
    if (error === undefined) resolve();
    this.#attempts = 0;
    this.#failingSinceMs = Infinity;
    this.#settledSequence = sequence;
    for (let next = sequence + 1; this.#finished?.has(next) === true; next += 1) {
      this.#finished.get(next)?.();
      this.#finished.delete(next);
      this.#settledSequence = next;
    }
    while ((this.#waiters[0]?.sequence ?? Infinity) <= this.#settledSequence) this.#waiters.shift()?.resolve();
  }

  /** Rejects the waiting messages without further delay, after all sessions have ended. */
  rejectAll(error: ClusterError): void {
    this.#cancelPause?.();
    this.#cancelPause = undefined;
    for (let next = this.#takeNext(); next !== undefined; next = this.#takeNext()) this.#settle(next, error);
  }

  #takeNext(): PendingReport | undefined {
    return this.#failed.shift() ?? this.#queued?.shift();
  }

  #proceed(): void {
    // A local subscriber may report from within the publish.
    if (this.#isSending) return;
    this.#isSending = true;
    while (this.#cancelPause === undefined && !this.#resends.mustResend && this.#inFlight < inFlightMax) {
      const pending = this.#takeNext();
      if (pending === undefined) break;
      this.#send(pending);
    }
    this.#isSending = false;
    if (this.#inFlight === 0 && this.#resends.mustResend) this.#retryLater();
  }

  #send(pending: PendingReport): void {
    const { item, id, pausesUntilMs, session } = pending.report;
    if (session.endError !== undefined) return this.#settle(pending, session.endError);
    const pauseMs = pausesUntilMs === 0 ? 0 : pausesUntilMs - this.#deps.clock.now();
    if (pauseMs > 0 || pending.sequence % messagesPerTurn === 0) this.#pause(pauseMs);
    const { attempts } = pending;
    const outcome = this.#sender.publish(item, {
      topic: '',
      qos: 1,
      headers: noHeaders,
      id,
      attempts,
      resends: this.#resends,
    });
    if (typeof outcome === 'string') return this.#onOutcome(pending, outcome);
    this.#inFlight += 1;
    return void this.#awaitOutcome(pending, outcome);
  }

  async #awaitOutcome(pending: PendingReport, outcome: Promise<MessageOutcome>): Promise<void> {
    try {
      this.#onOutcome(pending, await outcome);
    } catch (error) {
      this.#settle(pending, ClusterError.from(error, 'internal'));
    }
    this.#inFlight -= 1;
    this.#proceed();
  }

  #onOutcome(pending: PendingReport, outcome: MessageOutcome): void {
    if (outcome === 'taken' || outcome === 'no-subscribers') return this.#settle(pending);
    const { endError } = pending.report.session;
    if (endError !== undefined) return this.#settle(pending, endError);
    if (outcome !== 'retry' && outcome !== 'overloaded') return this.#settle(pending, this.#sender.toRefusal(outcome));
    this.#resends.mustResend = true;
    return void this.#failed.push(pending);
  }

  #retryLater(): void {
    const { clock, random } = this.#deps;
    this.#resends = { mustResend: false };
    if (this.#failed.length === 0) return this.#proceed();
    this.#failed.sort((one, other) => one.sequence - other.sequence);
    this.#failingSinceMs = Math.min(this.#failingSinceMs, clock.now());
    if (clock.now() >= this.#failingSinceMs + retryMsMax) return this.#sender.onStuck();
    this.#attempts += 1;
    return this.#pause(retryDelayMs(backoff, this.#attempts - 1, random));
  }

  #pause(durationMs: number): void {
    const { clock } = this.#deps;
    const resume = (): void => {
      this.#cancelPause = undefined;
      this.#proceed();
    };
    this.#cancelPause?.();
    this.#cancelPause = clock.setTimer(after(clock.now(), Math.max(0, durationMs)), resume);
  }
}

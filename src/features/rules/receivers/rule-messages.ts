import { must } from '../../../base/assert.js';
import { ClusterError, withoutCode } from '../../../base/errors.js';
import { findTenant, toClusterName } from '../../../base/tenant-names.js';
import { utf8Length } from '../../../base/text.js';
import type { Alarm } from '../api/rule-state.js';
import { dayMs } from '../machine/window-calendar.js';
import type { RuleMonitor } from '../rule-monitor.js';
import type { RuleRunnerDeps } from '../runner-options.js';
import { isAlarm } from '../state/note-alarm.js';
import { AlarmMessages, lineOf } from '../steps/alarm-messages.js';
import { chatBytesMax, NotifySteps, type StepMessage, type StepMessages, toHash } from '../steps/notify-steps.js';
import { readDeferred, readRetryAfterMs } from '../steps/retry-after.js';
import { isFinal } from '../steps/step-parts.js';
import {
  type Batch,
  narrowTo,
  placeOf,
  type QueuedMessage,
  sendPauses,
  type SendResult,
} from './machine/message-queue.js';
import { StoredQueue, toQueuedAlarm } from './stored-queue.js';

/** The alarms in one call, when a rule ends many at once. */
const announceMax = 500;
/** A server may do its work and still fail, so attempts end. Without an alarm, nothing says whether an old text is still true. */
const keptMs = { ofAlarm: dayMs, other: 3_600_000 };

/** What one rule has to say to people: the changes of its alarms for the receivers, and the queue of its steps `notify`. */
export class RuleMessages implements StepMessages {
  readonly #rule: string;
  readonly #tenant: string | undefined;
  readonly #deps: RuleRunnerDeps;
  readonly #monitor: RuleMonitor;
  #steps: NotifySteps | undefined;
  #queue: StoredQueue | undefined;
  #givenUpCount = 0;

  constructor(rule: string, deps: RuleRunnerDeps, monitor: RuleMonitor) {
    [this.#rule, this.#tenant, this.#deps, this.#monitor] = [rule, findTenant(rule), deps, monitor];
  }

  /** Opens the queue for a version with `notify` that is about to run. */
  async open(steps: NotifySteps): Promise<void> {
    this.#steps ??= steps;
    const { clock, logger, host } = this.#deps;
    if (this.#queue !== undefined || host === undefined) return;
    this.#queue = new StoredQueue({
      kind: 'rule',
      name: this.#rule,
      placement: await host.queues?.placement(),
      clock,
      logger,
      codec: host.codec,
      concerns: host.concerns,
      isSuspended: () => host.queues?.isSuspended(this.#tenant) === true,
      expired: (count) => this.#giveUp(count, 'they could not be sent in time'),
      send: (batch) => this.#sendAgain(batch),
    });
  }

  /** This version runs now. Without a step `notify`, the messages that wait are given up. */
  async use(steps: NotifySteps): Promise<void> {
    this.#steps = steps;
    if (steps.senders.size > 0 || this.#queue === undefined) return this.#queue?.retryNow();
    // Any node may be the first to delete the queue, so each one asks. Without an answer, the owner logs what it deletes.
    const [asked] = await Promise.allSettled([this.#queue.summarize()]);
    await this.stop(true);
    const count = asked.status === 'fulfilled' ? asked.value.waiting : 0;
    if (count > 0) this.#giveUp(count, 'the rule no longer has a step notify');
  }

  async stop(isDeleted: boolean): Promise<void> {
    const queue = this.#queue;
    this.#queue = undefined;
    await queue?.stop(isDeleted);
  }

  /** See `StoredQueue.findTrouble`. */
  findTrouble(): string | undefined {
    return this.#queue?.findTrouble();
  }

  /** Resolves when all queues have these changes. It never rejects, and gives no promise if nobody listens. */
  announce(alarms: readonly Alarm[]): Promise<void> | undefined {
    const receivers = this.#deps.host?.queues?.findReceivers(this.#tenant);
    const own = alarms.some(({ change }) => change === 'raised' || change === 'cleared') ? this.#queue : undefined;
    if ((receivers?.size ?? 0) === 0 && own === undefined) return undefined;
    const queues = [...Array.from(receivers?.values() ?? [], ({ queue }) => queue), ...(own ? [own] : [])];
    return this.#announce(queues, alarms);
  }

  /** Puts a text into the queue of a receiver. A dry run has no receivers, and sends nothing. */
  async tell(name: string, given: Pick<StepMessage, 'context' | 'event' | 'text'>): Promise<void> {
    const receivers = this.#deps.host?.queues?.findReceivers(this.#tenant);
    if (receivers === undefined) return;
    const receiver = receivers.get(toClusterName(this.#tenant, name));
    if (receiver === undefined) throw new ClusterError('not-found', `there is no receiver ${name}`);
    const queued = this.#toQueued({ ...given, limitKey: undefined, address: '', joinedBytesMax: chatBytesMax });
    const message = { ...queued, group: 'texts', untilMs: undefined, content: { text: given.text } };
    await receiver.queue.add({ message, waitMs: receiver.waitMs() });
  }

  /** Stores a message that a limit has held back. Rejects with `overloaded`. */
  async hold(given: StepMessage, waitMs: number): Promise<void> {
    await this.#queue?.add({ message: this.#toQueued(given), waitMs });
  }

  /** Stores a message whose attempt has failed, unless that was its last one. Never rejects. */
  async failed(given: StepMessage, cause: ClusterError, isLast: boolean): Promise<void> {
    const error = withoutCode(cause.message);
    if (cause.code === 'cancelled') return;
    if (isLast) return this.#note(given, { outcome: { state: 'failed', failures: 1, error } });
    if (this.#queue !== undefined) this.#monitor.leaveToQueue(cause);
    if (AlarmMessages.of(given.context)?.isTrue(given.event) === false) return;
    const deferred = readDeferred(cause);
    await this.#queue
      ?.add({
        message: deferred ? narrowTo(this.#toQueued(given), deferred) : this.#toQueued(given),
        waitMs: sendPauses.backoffMs,
        error,
        retryAfterMs: readRetryAfterMs(cause),
      })
      .catch((fault: unknown) => this.#monitor.outputFailed(fault, given.event));
  }

  /** A message has left its step, so an older one must not follow it. If it went to a receiver, that queue says what became of it. */
  sent(given: StepMessage, isForReceiver: boolean): void {
    const sentMs = Math.floor(this.#deps.clock.wallMs());
    this.#note(given, { outcome: { state: 'sent', failures: 0 }, sentMs, ...(isForReceiver && { alarm: undefined }) });
  }

  /** No step waits for this, so that a queue without an owner delays nothing. */
  #note(given: StepMessage, end: Partial<QueuedMessage>): void {
    if (given.limitKey === undefined && findAlarm(given) === undefined) return;
    this.#queue?.add({ message: { ...this.#toQueued(given), ...end }, waitMs: 0 }).catch((error: unknown) => {
      this.#deps.logger.debug('the outcome of a message is not stored', { rule: this.#rule, error });
    });
  }

  /** The status has no reason, because its viewer may have no right to read rules. The mistakes of a tenant must not fail the operator's `status --check`. */
  #giveUp(count: number, why: string): void {
    this.#monitor.outputFailed(new ClusterError('unavailable', `messages of notify were given up (${count}): ${why}`));
    this.#givenUpCount += count;
    if (this.#tenant !== undefined) return;
    this.#deps.host?.concerns?.raise({
      check: 'receiver',
      kind: 'lost',
      subject: `messages of rule ${this.#rule}`,
      message: `Messages were given up, so people were not told. Messages: ${this.#givenUpCount}.`,
      remedy: `Read the error with \`scalebus rule info ${this.#rule}\`, and correct the rule or its server.`,
    });
  }

  async #announce(queues: readonly StoredQueue[], alarms: readonly Alarm[]): Promise<void> {
    for (let at = 0; at < alarms.length; at += announceMax) {
      const some = alarms.slice(at, at + announceMax).map((alarm) => toQueuedAlarm(alarm));
      const results = await Promise.allSettled(queues.map((queue) => queue.announce(some)));
      for (const result of results) if (result.status === 'rejected') this.#monitor.outputFailed(result.reason);
    }
  }

  #toQueued(given: StepMessage): QueuedMessage {
    const { context, text, limitKey, address, joinedBytesMax } = given;
    const { step = '', clock } = context;
    const { event, target, marks } = toKept(given);
    const alarm = findAlarm(given);
    return {
      // Of the messages under one limit, only the newest one is of use.
      place: alarm === undefined ? `${this.#rule} ${toHash(limitKey ?? event.id)}` : placeOf(alarm),
      line: `${step} ${toHash(`${target} ${lineOf(step, event)}`)}`,
      group: `${step} ${toHash(`${target} ${address} ${limitKey ?? ''}`)}`,
      share: joinedBytesMax === undefined ? 1 : (utf8Length(text) + 1) / joinedBytesMax,
      atMs: alarm?.atMs ?? clock.wallMs(),
      alarm: alarm && toQueuedAlarm(alarm),
      untilMs: clock.wallMs() + (alarm === undefined ? keptMs.other : keptMs.ofAlarm),
      content: { text, event, limitKey: limitKey ?? '', marks },
    };
  }

  /** The newest event gives the address, the subject and the body. */
  async #sendAgain({ group, messages }: Batch): Promise<SendResult> {
    const [step = ''] = group.split(' ', 1);
    const { event, limitKey = '', marks = [] } = messages.at(-1)?.content ?? {};
    const text = messages.map(({ content }) => content?.text).join('\n');
    const refuse = (error: string): SendResult => {
      this.#giveUp(messages.length, error);
      return { kind: 'refused', error };
    };
    const send = this.#steps?.find(marks)?.send;
    if (send === undefined) return refuse(`the rule no longer has the step ${step}`);
    try {
      const newest = must(event, 'the event of a message that waits');
      // A joined text is not about one alarm, whose end would take it out of the queue of a receiver.
      const pauseMs = await send(
        messages.length > 1 ? { ...newest, output: undefined } : newest,
        text,
        limitKey,
        messages[0]?.to,
      );
      return { kind: pauseMs === 0 ? 'sent' : 'held', pauseMs };
    } catch (thrown) {
      return this.#toResult(ClusterError.from(thrown, 'unavailable'), refuse);
    }
  }

  #toResult(cause: ClusterError, refuse: (error: string) => SendResult): SendResult {
    const [error, deferred] = [withoutCode(cause.message), readDeferred(cause)];
    if (deferred !== undefined) return { kind: 'sent', pauseMs: 0, error, deferred };
    if (isFinal(cause) && cause.code !== 'cancelled') return refuse(error);
    if (cause.code !== 'cancelled') this.#monitor.retried(cause);
    return { kind: 'failed', error, retryAfterMs: readRetryAfterMs(cause) };
  }
}

/** A rule without an alarm may have one as its value, which is not its own. */
function findAlarm({ context, event }: StepMessage): Alarm | undefined {
  return AlarmMessages.of(context) !== undefined && isAlarm(event.output) ? event.output : undefined;
}

/** What a queue keeps of the event and the step of a message. The result of an earlier step may be a token, so it stays only if sending needs it. */
function toKept({ context, event }: StepMessage) {
  const { step = '', services } = context;
  const { topic, value, headers, source, captures, facts, output, id = services?.createId() ?? '' } = event;
  const steps = must(NotifySteps.of(context), 'the steps of a rule that runs');
  const { target, needs } = must(steps.senders.get(step), 'the step of a message');
  const variables = Object.fromEntries(Object.entries(event.variables ?? {}).filter(([name]) => needs(name)));
  return {
    event: { topic, value, headers, source, captures, variables, facts, output, id },
    target,
    marks: steps.marksOf(step),
  };
}

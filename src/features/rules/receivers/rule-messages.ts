import { must } from '../../../base/assert.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { ClusterError, withoutCode } from '../../../base/errors.ts';
import { findTenant, toClusterName } from '../../../base/tenant-names.ts';
import { utf8Length } from '../../../base/text.ts';
import type { Alarm } from '../api/rule-state.ts';
import type { RuleMessage } from '../api.ts';
import type { Notice } from '../failures/dead-letter.ts';
import type { FlowFailures } from '../failures/flow-failures.ts';
import { dayMs } from '../machine/window-calendar.ts';
import type { RuleMonitor } from '../rule-monitor.ts';
import type { RuleRunnerDeps } from '../runner-options.ts';
import { isAlarm } from '../state/note-alarm.ts';
import { AlarmMessages, toStepItemId } from '../steps/alarm-messages.ts';
import { chatBytesMax, NotifySteps, type StepMessage, type StepMessages, toHash } from '../steps/notify-steps.ts';
import { readDeferred, readRetryAfterMs } from '../steps/retry-after.ts';
import { isFinal, markAsQueued } from '../steps/step-parts.ts';
import { placeOf } from './machine/alarm-place.ts';
import { type Batch, narrowTo, type QueuedMessage, sendBackoff, type SendResult } from './machine/message-queue.ts';
import { StoredQueue, toQueuedAlarm } from './stored-queue.ts';

/** Maximum number of alarms per call to a queue, for when a rule ends many alarms together. */
const announceMax = 500;
/** Number of alarms whose last check at an edge is remembered. Beyond it, an edge's message can replace the last one. */
const edgeChecksMax = 10_000;
/**
 * How long a failed message is retried. Retries must end, because a server may deliver a message and still report a
 * failure. The time is shorter without an alarm, because then nothing shows whether an old message is still true.
 */
const retentionMs = { ofAlarm: dayMs, other: 3_600_000 };

/**
 * Routes the notifications of one rule into durable queues. A receiver is a resource that sends alarms to a mailbox, a
 * webhook or a chat, and the rule's alarm changes go to the queue of each receiver.
 *
 * A `notify` step with its own address sends directly. If that fails, or its repeat limit (`every`) delays the message,
 * it goes to the rule's own queue, which later sends it through the same step. Unlike the retries of other steps, that
 * queue joins messages, and replaces those about an alarm that has changed. What it gives up becomes a dead letter.
 */
export class RuleMessages implements StepMessages {
  readonly #rule: string;
  readonly #tenant: string | undefined;
  readonly #deps: RuleRunnerDeps;
  readonly #monitor: RuleMonitor;
  readonly #findFlow: () => FlowFailures | undefined;
  /** The `notify` steps of the running version. They resend the queued messages. */
  #notifySteps: NotifySteps | undefined;
  /** The rule's own queue. It exists only while the rule has a `notify` step. */
  #queue: StoredQueue | undefined;
  #droppedCount = 0;
  /** By step and key: resolves with false if the step has announced the active alarm, and not its edge. */
  readonly #edgeChecks = new BoundedMap<string, Promise<boolean>>(edgeChecksMax);

  constructor(rule: string, deps: RuleRunnerDeps, monitor: RuleMonitor, findFlow: () => FlowFailures | undefined) {
    this.#findFlow = findFlow;
    [this.#rule, this.#tenant, this.#deps, this.#monitor] = [rule, findTenant(rule), deps, monitor];
  }

  /** Opens the queue before a version of the rule with a `notify` step starts. */
  async open(steps: NotifySteps): Promise<void> {
    this.#notifySteps ??= steps;
    const { clock, logger, host } = this.#deps;
    if (this.#queue !== undefined || host === undefined) return;
    this.#queue = new StoredQueue({
      kind: 'rule',
      name: this.#rule,
      placement: await host.queues?.placement(),
      clock,
      logger,
      codec: host.codec,
      concerns: host.health,
      isSuspended: () => host.queues?.isSuspended(this.#tenant) === true,
      onMessagesDropped: (messages, error) => this.#giveUp(messages, 'they could not be sent in time', error),
      send: (batch) => this.#resend(batch),
    });
  }

  /** Switches to the version that is now running. If it has no `notify` step, the queued messages are dropped. */
  async use(steps: NotifySteps): Promise<void> {
    this.#notifySteps = steps;
    if (steps.senders.size > 0 || this.#queue === undefined) {
      this.#queue?.retryNow();
      return;
    }
    // Every node with the rule gets here, and any of them may be the first to delete the queue. Each one therefore
    // fetches the number of waiting messages first, to report it. If that fails, the node that owns the queue still
    // logs how many it deletes.
    const [summary] = await Promise.allSettled([this.#queue.summarize()]);
    await this.stop(true);
    const count = summary.status === 'fulfilled' ? summary.value.waiting : 0;
    if (count > 0) this.#reportDropped(count, 'the rule no longer has a step notify');
  }

  async stop(isDeleted: boolean): Promise<void> {
    const queue = this.#queue;
    this.#queue = undefined;
    await queue?.stop(isDeleted);
  }

  /** Describes the problem if sending keeps failing. Only the owner of the queue knows this. */
  findSendError(): string | undefined {
    return this.#queue?.findSendError();
  }

  /**
   * Passes alarm changes to the queues, and resolves when all of them have responded. Never rejects. Returns
   * `undefined` if there is no queue to notify.
   */
  announce(alarms: readonly Alarm[]): Promise<void> | undefined {
    const receivers = this.#deps.host?.queues?.findReceivers(this.#tenant);
    // The rule's own queue needs only raises and clears, to drop the waiting messages that they contradict.
    const ruleQueue = alarms.some(({ change }) => change === 'raised' || change === 'cleared')
      ? this.#queue
      : undefined;
    if ((receivers?.size ?? 0) === 0 && ruleQueue === undefined) return undefined;
    const queues = [...Array.from(receivers?.values() ?? [], ({ queue }) => queue), ...(ruleQueue ? [ruleQueue] : [])];
    return this.#announce(queues, alarms);
  }

  /** Adds a message to the queue of a receiver. A dry run has no receivers, and sends nothing. */
  async sendToReceiver(name: string, stepMessage: Pick<StepMessage, 'context' | 'event' | 'text'>): Promise<void> {
    const receivers = this.#deps.host?.queues?.findReceivers(this.#tenant);
    if (receivers === undefined) return;
    const receiver = receivers.get(toClusterName(this.#tenant, name));
    if (receiver === undefined) throw new ClusterError('not-found', `there is no receiver ${name}`);
    const queued = this.#toQueued({ ...stepMessage, limitKey: undefined, address: '', joinedBytesMax: chatBytesMax });
    const message = { ...queued, group: 'texts', untilMs: undefined, content: { text: stepMessage.text } };
    await receiver.queue.add({ message, waitMs: receiver.waitMs() });
  }

  checkAnnouncedAtEdge(stepMessage: StepMessage): Promise<boolean> | undefined {
    const [alarm, { step = '' }] = [findAlarm(stepMessage), stepMessage.context];
    const response = alarm && this.#deps.host?.queues?.checkAnnouncedAtEdge(alarm, toLine(stepMessage));
    if (alarm === undefined || response === undefined) return undefined;
    // The messages about an alarm stay in order, and a step that has announced an alarm itself also announces its end.
    const id = `${step} ${alarm.key}`;
    const previous = this.#edgeChecks.get(id);
    const check = Promise.all([previous, response]).then(
      ([was, is]) => is === 'active' || (is && (alarm.active || was !== false)),
    );
    this.#edgeChecks.set(id, alarm.active ? check : check.then(() => true));
    return check;
  }

  /** Stores a message that the repeat limit has delayed. Rejects with `overloaded`. */
  async hold(stepMessage: StepMessage, waitMs: number): Promise<void> {
    await this.#queue?.add({ message: this.#toQueued(stepMessage), waitMs });
  }

  /**
   * Stores a message for a retry after its step has failed to send it. If `isLast` is true, there is no retry, and only
   * the outcome is recorded. Never rejects.
   */
  async failed(stepMessage: StepMessage, cause: ClusterError, isLast: boolean): Promise<void> {
    const error = withoutCode(cause.message);
    if (cause.code === 'cancelled') return;
    if (isLast) {
      this.#recordOutcome(stepMessage, { outcome: { state: 'failed', failures: 1, error } });
      return;
    }
    if (this.#queue !== undefined) this.#monitor.markAsQueued(cause);
    // The alarm has changed in the meantime, so the message is obsolete.
    if (AlarmMessages.of(stepMessage.context)?.isCurrent(stepMessage.event) === false) {
      markAsQueued(cause);
      return;
    }
    // The mail addresses that the server has temporarily rejected. Only those are retried.
    const deferred = readDeferred(cause);
    await this.#queue
      ?.add({
        message: deferred ? narrowTo(this.#toQueued(stepMessage), deferred) : this.#toQueued(stepMessage),
        waitMs: sendBackoff.backoffMs,
        error,
        retryAfterMs: readRetryAfterMs(cause),
      })
      .then(
        () => markAsQueued(cause),
        (addError: unknown) => this.#monitor.outputFailed(addError, stepMessage.event),
      );
  }

  /** Sends the message of a dead letter through its step. Rejects if it was not sent. */
  async sendAgain(event: RuleMessage, { text, marks, limitKey, to }: Notice): Promise<void> {
    const send = this.#notifySteps?.find(marks)?.send;
    if (send === undefined) throw new ClusterError('not-found', 'the rule no longer has the step of the message');
    if ((await send(event, text, limitKey, to)) > 0) {
      throw new ClusterError('overloaded', 'every holds the message back');
    }
  }

  /**
   * Records that a step has sent a message. The record replaces an older message that still waits, which would
   * otherwise arrive after the newer one. For a message to a receiver, the record omits the alarm, because the queue of
   * that receiver already reports the delivery status.
   */
  sent(stepMessage: StepMessage, isForReceiver: boolean): void {
    const sentMs = Math.floor(this.#deps.clock.wallMs());
    this.#recordOutcome(stepMessage, {
      outcome: { state: 'sent', failures: 0 },
      sentMs,
      ...(isForReceiver && { alarm: undefined }),
    });
  }

  /** Stores the outcome of a message in the background, so that a queue without an owner does not delay the step. */
  #recordOutcome(stepMessage: StepMessage, outcomeFields: Partial<QueuedMessage>): void {
    if (stepMessage.limitKey === undefined && findAlarm(stepMessage) === undefined) return;
    this.#queue
      ?.add({ message: { ...this.#toQueued(stepMessage), ...outcomeFields }, waitMs: 0 })
      .catch((error: unknown) => {
        this.#deps.logger.debug('the outcome of a message is not stored', { rule: this.#rule, error });
      });
  }

  /** Turns the messages that the queue has dropped into dead letters. */
  #giveUp(messages: readonly QueuedMessage[], why: string, error = why): void {
    for (const { group, content, to } of messages) {
      if (content?.event === undefined) continue;
      const { event, text, marks = [], limitKey = '' } = content;
      const [step = ''] = group.split(' ', 1);
      this.#findFlow()?.keepNotice(step, event, { text, marks, limitKey, ...(to && { to }) }, error);
    }
    this.#reportDropped(messages.length, why);
  }

  /**
   * Reports dropped messages. The status warning omits the reason, because its viewer may not have permission to read
   * rules. A tenant's rule raises no warning, because its mistakes must not fail the operator's `status --check`.
   */
  #reportDropped(count: number, why: string): void {
    this.#monitor.outputFailed(new ClusterError('unavailable', `messages of notify were given up (${count}): ${why}`));
    this.#droppedCount += count;
    if (this.#tenant !== undefined) return;
    this.#deps.host?.health?.raise({
      check: 'receiver',
      kind: 'lost',
      subject: `messages of rule ${this.#rule}`,
      message: `Messages were given up, so people were not told. Messages: ${this.#droppedCount}.`,
      remedy: `Read the error with \`scalebus rule info ${this.#rule}\`, correct the rule or its server, and run \`scalebus rule replay ${this.#rule}\`.`,
    });
  }

  async #announce(queues: readonly StoredQueue[], alarms: readonly Alarm[]): Promise<void> {
    for (let at = 0; at < alarms.length; at += announceMax) {
      const chunk = alarms.slice(at, at + announceMax).map((alarm) => toQueuedAlarm(alarm));
      const results = await Promise.allSettled(queues.map((queue) => queue.announce(chunk)));
      for (const result of results) if (result.status === 'rejected') this.#monitor.outputFailed(result.reason);
    }
  }

  /** Converts the message of a step to the form in which a queue stores it. */
  #toQueued(stepMessage: StepMessage): QueuedMessage {
    const { context, text, limitKey, address, joinedBytesMax } = stepMessage;
    const { step = '', clock } = context;
    const { event, target, marks } = toStored(stepMessage);
    const alarm = findAlarm(stepMessage);
    return {
      // A newer message replaces a waiting one with the same `place` and `line`. `place` is what the message is about:
      // its alarm, or else the key by which it is throttled, because only the newest message for such a key is useful.
      place: alarm === undefined ? `${this.#rule} ${toHash(limitKey ?? event.id)}` : placeOf(alarm),
      line: toLine(stepMessage),
      // Messages of one group can be joined into one batch. `share` is the fraction of a batch that this message fills.
      group: `${step} ${toHash(`${target} ${address} ${limitKey ?? ''}`)}`,
      share: joinedBytesMax === undefined ? 1 : (utf8Length(text) + 1) / joinedBytesMax,
      atMs: alarm?.atMs ?? clock.wallMs(),
      alarm: alarm && toQueuedAlarm(alarm),
      untilMs: clock.wallMs() + (alarm === undefined ? retentionMs.other : retentionMs.ofAlarm),
      content: { text, event, limitKey: limitKey ?? '', marks },
    };
  }

  /** Resends a batch through its step. The address, the subject and the body are computed from the newest event. */
  async #resend({ group, messages }: Batch): Promise<SendResult> {
    const [step = ''] = group.split(' ', 1);
    const { event, limitKey = '', marks = [] } = messages.at(-1)?.content ?? {};
    const text = messages.map(({ content }) => content?.text).join('\n');
    const refuse = (error: string): SendResult => {
      this.#giveUp(messages, error);
      return { kind: 'refused', error };
    };
    // `marks` are fingerprints that identify the step even if a new version of the rule has moved it.
    const send = this.#notifySteps?.find(marks)?.send;
    if (send === undefined) return refuse(`the rule no longer has the step ${step}`);
    try {
      const newest = must(event, 'the event of a message that waits');
      // The output of the newest event is its alarm, and is omitted if several messages are joined. Otherwise the queue
      // of a receiver would take the whole text to be about that one alarm, and drop it when that alarm clears.
      const pauseMs = await send(
        messages.length > 1 ? { ...newest, output: undefined } : newest,
        text,
        limitKey,
        messages[0]?.to,
      );
      // A pause means that the repeat limit has held the message back.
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

/**
 * Returns the alarm that a message is about. In a rule without `alarm`, an output that has the shape of an alarm
 * belongs to another rule.
 */
function findAlarm({ context, event }: StepMessage): Alarm | undefined {
  return AlarmMessages.of(context) !== undefined && isAlarm(event.output) ? event.output : undefined;
}

/** Identifies the sender of a message: the step, with its recipients and its `forEach` item. */
function toLine({ context, event }: StepMessage): string {
  const { step = '' } = context;
  const { target } = must(NotifySteps.of(context)?.senders.get(step), 'the step of a message');
  return `${step} ${toHash(`${target} ${toStepItemId(step, event)}`)}`;
}

/**
 * Returns what a queue stores of the event and the step of a message. Variables hold the results of earlier steps,
 * which may be secrets such as an access token, so only those that sending needs are stored. `target` is a hash of the
 * step's recipients, and `marks` are fingerprints that identify the step in later versions of the rule.
 */
function toStored({ context, event }: StepMessage) {
  const { step = '', services } = context;
  const { topic, value, headers, source, captures, facts, output, id = services?.createId() ?? '' } = event;
  const steps = must(NotifySteps.of(context), 'the steps of a rule that runs');
  const { target, needsVariable: needs } = must(steps.senders.get(step), 'the step of a message');
  const variables = Object.fromEntries(Object.entries(event.variables ?? {}).filter(([name]) => needs(name)));
  return {
    event: { topic, value, headers, source, captures, variables, facts, output, id },
    target,
    marks: steps.marksOf(step),
  };
}

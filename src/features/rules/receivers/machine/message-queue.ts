/**
 * The logic of the queue in which notifications wait for a mailbox, a webhook or a chat. It batches the changes of many
 * alarms into few messages, and retries while the server is down.
 *
 * A queue belongs either to a receiver, which is a resource that is configured to send alarms, or to a rule. It holds
 * two kinds of messages:
 * - An *alarm change*, such as a raise or a clear. Only the queue of a receiver has these.
 * - A *step message*, which is the text of a rule's `notify` step. If the step names a receiver, the message goes to
 *   the queue of that receiver. If the step has its own address, it first tries to send directly, and the message goes
 *   to the queue of the rule if that fails or is throttled.
 *
 * The fields of `QueuedMessage` are stored and sent between nodes, so their names cannot change. A message is
 * identified by `place` (what it is about) and `line` (who sends it).
 */
import { hashText } from '../../../../base/hash.ts';
import { type Backoff, retryDelayMs } from '../../../../base/time/backoff.ts';
import type { RuleMessage } from '../../api.ts';
import type { Alarm, AlarmDelivery, AlarmSeverity } from '../../api/rule-state.ts';
import { placeOf } from './alarm-place.ts';
import { rankOf } from './alarm-rank.ts';
import { dayMs } from '../../machine/window-calendar.ts';

/** A notification. It is stored while it waits and, if it is about an alarm, for some time after it is sent. */
export interface QueuedMessage {
  /** The subject of the message: the rule and key of its alarm (see `placeOf`), or a hash if it has no alarm. */
  readonly place: string;
  /**
   * The source of the message: a `notify` step, or `''` for an alarm change. The queue holds one message per `place`
   * and `line`.
   */
  readonly line: string;
  /** The messages of a group are batched together, and share their failure count and backoff. */
  readonly group: string;
  /**
   * The fraction of one batch that the message fills. With 1 it is sent alone, unless `takeDue` allows larger batches.
   */
  readonly share: number;
  /** Timestamp of the message. Of two messages with the same `place` and `line`, the later one wins. */
  readonly atMs: number;
  readonly alarm?: Alarm | undefined;
  /** Number of earlier alarms of the same `place` that this message replaced before their end was sent. */
  readonly earlierCount?: number | undefined;
  /** Expiry time on the wall clock. From then on, a failed attempt of its group drops the message. */
  readonly untilMs?: number | undefined;
  /** True for a step message whose alarm was raised or cleared while it waited for its first attempt. */
  readonly isOutdated?: boolean;
  /** The severity of the alarm of an outdated message, which no longer has `alarm`. */
  readonly severity?: AlarmSeverity | undefined;
  /** If set, the mail goes only to these addresses, because the other recipients already have it. */
  readonly to?: readonly string[] | undefined;
  /** The content of a step message. It is removed when the message is finished. */
  readonly content?: StepContent | undefined;
  /** Set when the message is finished, and undefined while it waits. */
  readonly outcome?: Outcome | undefined;
  /** When a message with this `line` about the same alarm was last delivered. */
  readonly sentMs?: number | undefined;
}

/**
 * The content of a step message. Only a step with its own address stores `event`. From it, the step computes its
 * address and secrets again for a retry.
 */
export interface StepContent {
  readonly text: string;
  readonly event?: RuleMessage;
  /** The key under which the step's repeat limit (`every`) throttles the message. */
  readonly limitKey?: string;
  /** Identifies the step across versions of the rule, in which its position may change. */
  readonly marks?: readonly string[];
}

/** The final result of a message. */
export interface Outcome {
  readonly state: 'sent' | 'failed';
  readonly failures: number;
  readonly error?: string | undefined;
}

/**
 * A message to add, with the delay before its first attempt. `error` and `retryAfterMs` are from an attempt that its
 * step has already made.
 */
export interface Arrival {
  readonly message: QueuedMessage;
  readonly waitMs: number;
  readonly retryAfterMs?: number | undefined;
  readonly error?: string | undefined;
}

/** Messages that are sent together, oldest first. */
export interface Batch {
  readonly group: string;
  readonly messages: readonly QueuedMessage[];
}

/**
 * The result of sending a batch. `pauseMs` is the time until the group may send its next batch.
 *
 * - `sent`: delivered. `deferred` lists the mail addresses that the server has temporarily rejected, which need another
 *   attempt.
 * - `held`: no attempt was made, because the step is throttled (`every`).
 * - `failed`, `too-large`: the messages are retried.
 * - `refused`: a permanent failure, which is not retried.
 */
export type SendResult =
  | {
      readonly kind: 'sent';
      readonly pauseMs: number;
      readonly error?: string | undefined;
      readonly deferred?: readonly string[] | undefined;
    }
  | { readonly kind: 'held'; readonly pauseMs: number }
  | { readonly kind: 'failed' | 'too-large' | 'refused'; readonly error: string; readonly retryAfterMs?: number };

/** What a failed attempt has dropped: the messages past `untilMs`, and the number of those with `isOutdated`. */
export interface Losses {
  readonly expired: readonly QueuedMessage[];
  readonly outdated: number;
}

/** The backlog and the failure state of a queue. */
export interface QueueSummary {
  readonly waiting: number;
  /** Number of consecutive failed attempts. */
  readonly failures: number;
  readonly error?: string;
}

interface Group {
  /** The unfinished messages by record key, including those in flight. */
  readonly waiting: Map<string, QueuedMessage>;
  /** Earliest time for the next regular batch. */
  dueMs: number;
  /**
   * The earlier time at which a batch is due because of a new critical alarm: its arrival, plus the short delay in
   * which other alarms can join it. `Infinity` if there has been no such alarm since the last batch.
   */
  urgentMs: number;
  /**
   * True if the next batch may be sent at `urgentMs`. That requires that the last batch had no critical alarm and was
   * not early itself. An alarm that keeps raising and clearing thus adds at most one batch per interval.
   */
  maySendEarly: boolean;
  /** Record keys of the batch in flight, if there is one. */
  sending: ReadonlySet<string> | undefined;
  /** Limit on the sum of `share` in a batch. It is lowered when the server rejects a batch as too large. */
  capacity: number;
  failures: number;
  error: string | undefined;
}

/** Backoff between failed attempts. */
export const sendBackoff: Backoff = { backoffMs: 5000, backoffMaxMs: 120_000 };
/** Maximum number of batches of one queue in flight. Further groups wait. */
const sendingMax = 16;
/**
 * How long a finished message about a cleared alarm is retained. After a failover, the node that takes over the alarm
 * may repeat the earlier raise, and the retained message shows that this raise is obsolete.
 */
const endedRetentionMs = 600_000;
/** Suffix of the `line` of a message that is retried for deferred addresses. */
const deferredSuffix = ' deferred';
const noLosses: Losses = { expired: [], outdated: 0 };

/**
 * The `line` of a finished record which says that an edge has sent an alarm change in place of this receiver. It is
 * not a message of this queue, so it has no delivery status.
 */
export const edgeLine = 'edge';

/** In a query for deliveries, this id selects the newest messages about a key, whichever alarm they are about. */
export const anyAlarmId = '*';

/** Returns the record key of a message. */
export function keyOf({ place, line }: QueuedMessage): string {
  return `${line}\n${place}`;
}

/**
 * Sorts the most urgent messages first. Messages about one alarm keep their order, and a message without an alarm has
 * the severity `warning`.
 */
export function sortByUrgency(messages: readonly QueuedMessage[]): readonly QueuedMessage[] {
  const byPlace = new Map<string, number>();
  for (const { place, alarm, severity = 'warning' } of messages) {
    const rank = rankOf(alarm ?? { active: true, severity });
    byPlace.set(place, Math.min(rank, byPlace.get(place) ?? rank));
  }
  return messages.toSorted((left, right) => (byPlace.get(left.place) ?? 0) - (byPlace.get(right.place) ?? 0));
}

/** Restricts a mail to some of its addresses. It gets a group of its own, so that a full mailbox delays nobody else. */
export function narrowTo(message: QueuedMessage, to: readonly string[]): QueuedMessage {
  return { ...message, to, group: `${message.group} to ${hashText(to.join()) >>> 0}` };
}

/**
 * Pure state machine that decides which notifications wait and when they are sent. `StoredQueue` drives it: it takes
 * batches with `takeDue`, sends them, and reports each result with `finish`. Every change of a record is passed to
 * `store`. `nowMs` is monotonic time.
 *
 * A message is:
 * 1. Waiting in its group, until the group is due.
 * 2. In flight. After a failure it waits again, with backoff.
 * 3. Finished (`outcome` is set). A message about an alarm is retained for deduplication and delivery status: while the
 *    alarm is active, or else for `endedRetentionMs`. Other messages are deleted.
 *
 * Invariants:
 * - There is at most one message per `place` and `line`. A newer one replaces the older, so a flapping alarm does not
 *   grow the queue.
 * - Each group has at most one batch in flight, and the queue at most `sendingMax`.
 */
export class MessageQueue {
  readonly #store: (key: string, message: QueuedMessage | undefined) => void;
  /** All messages, by `place` and then by `line`. */
  readonly #messagesByPlace = new Map<string, Map<string, QueuedMessage>>();
  /** The groups by name, in round-robin order. An empty group stays until its pause has ended. */
  readonly #groups = new Map<string, Group>();
  /** Finished messages about cleared alarms, with their deletion times, earliest first. */
  readonly #retainedCleared = new Map<QueuedMessage, number>();
  #sendingCount = 0;

  constructor(store: (key: string, message: QueuedMessage | undefined) => void) {
    this.#store = store;
  }

  find(place: string, line: string): QueuedMessage | undefined {
    return this.#messagesByPlace.get(place)?.get(line);
  }

  /** Returns all messages with this `line`. */
  list(line: string): readonly QueuedMessage[] {
    return [...this.#messagesByPlace.values()].flatMap((lines) => lines.get(line) ?? []);
  }

  /** Restores a message from a stored record. */
  restore(message: QueuedMessage, nowMs: number): void {
    this.#put(message, nowMs, sendBackoff.backoffMs);
  }

  /** Adds a message. A duplicate or an older message is ignored. */
  add(arrival: Arrival, nowMs: number): void {
    const { message, waitMs } = arrival;
    const existing = this.find(message.place, message.line);
    if (existing !== undefined && !supersedes(message, existing)) return;
    // A message that arrives with an outcome has already been sent by its step. If the older message is still in
    // flight, it may reach the recipient last. The outcome is then dropped, so that the newer message is sent again.
    const replacesInFlight = existing !== undefined && this.#isInFlight(existing);
    const sentMs = message.sentMs ?? (existing?.alarm?.id === message.alarm?.id ? existing?.sentMs : undefined);
    const outcome = replacesInFlight ? undefined : message.outcome;
    this.#replace(existing, { ...withEarlierCount(message, existing), sentMs, outcome }, nowMs, waitMs);
    const group = this.#groups.get(message.group);
    if (group === undefined) return;
    applyEarlierFailure(group, arrival, nowMs);
    if (isUrgent(message, existing)) group.urgentMs = Math.min(group.urgentMs, nowMs + waitMs);
  }

  /**
   * Deletes the older step messages that this alarm change contradicts, such as "too hot" after the alarm has cleared.
   * With `keepsUnattempted`, a message that is only waiting for its first attempt is kept and marked as outdated,
   * because otherwise nobody would learn of a short alarm. Returns how many of the deleted messages were still waiting
   * because sending had failed.
   */
  dropContradicted(alarm: Alarm, keepsUnattempted: boolean, nowMs: number): number {
    const messagesBySender = this.#messagesByPlace.get(placeOf(alarm));
    if (messagesBySender === undefined) return 0;
    let missedCount = 0;
    for (const existing of Array.from(messagesBySender.values())) {
      if (existing.isOutdated === true) continue;
      if (existing.line === '' || existing.atMs >= alarm.atMs || existing.alarm?.active === alarm.active) continue;
      const group = existing.outcome === undefined ? this.#groups.get(existing.group) : undefined;
      const keepAsOutdated = keepsUnattempted && this.#awaitsFirstAttempt(existing, group);
      if (group !== undefined && group.failures > 0) missedCount += 1;
      this.delete(existing);
      if (!keepAsOutdated) continue;
      const outdated = toOutdated(existing);
      this.#replace(this.find(outdated.place, outdated.line), outdated, nowMs, 0);
    }
    return missedCount;
  }

  delete(message: QueuedMessage): void {
    this.#remove(message);
    this.#store(keyOf(message), undefined);
  }

  /**
   * Returns the batches that are due, and the time of the next one. The caller MUST pass each batch to `finish`.
   * `stepSharesMax` limits the sum of `share` in a batch of step messages.
   */
  takeDue(nowMs: number, stepSharesMax: number = 1): { readonly batches: readonly Batch[]; readonly nextMs: number } {
    const batches: Batch[] = [];
    let nextMs = Infinity;
    // Iterate over a snapshot, because a group that starts a batch moves to the end of the map.
    for (const [name, group] of Array.from(this.#groups)) {
      if (group.sending !== undefined) continue;
      const hasWork = group.waiting.size + group.failures > 0;
      const dueMs = dueMsOf(group);
      if (dueMs > nowMs) nextMs = Math.min(nextMs, hasWork ? dueMs : Infinity);
      else if (group.waiting.size === 0) this.#groups.delete(name);
      else if (this.#sendingCount < sendingMax) batches.push(this.#startBatch(name, group, stepSharesMax, nowMs));
    }
    for (const [message, untilMs] of this.#retainedCleared) {
      if (untilMs > nowMs) break;
      this.delete(message);
    }
    return { batches, nextMs };
  }

  /** Records the result of sending a batch, and schedules the next attempt of its group. */
  finish({ group: name, messages }: Batch, result: SendResult, nowMs: number, wallMs: number): Losses {
    const group = this.#groups.get(name);
    if (group === undefined) return noLosses;
    this.#sendingCount -= 1;
    group.sending = undefined;
    if (result.kind === 'held') group.dueMs = nowMs + result.pauseMs;
    else if (result.kind === 'sent' || result.kind === 'refused') {
      const isSent = result.kind === 'sent';
      const failures = group.failures + (isSent ? 0 : 1);
      const outcome = { state: isSent ? 'sent' : 'failed', failures, error: result.error ?? group.error } as const;
      const current = messages.filter((sent) => this.find(sent.place, sent.line) === sent);
      for (const sent of current) {
        this.#replace(sent, { ...sent, outcome, sentMs: isSent ? wallMs : sent.sentMs }, nowMs, 0);
      }
      [group.failures, group.error, group.dueMs] = [0, undefined, nowMs + (isSent ? result.pauseMs : 0)];
      this.#queueDeferredRetries(current, result, nowMs, wallMs);
      this.#discountReported(messages, nowMs);
    } else {
      if (result.kind === 'too-large') group.capacity = messages.reduce((sum, { share }) => sum + share, 0) / 2;
      else moveToEnd(group, messages);
      group.dueMs = nowMs + Math.max(retryDelayMs(sendBackoff, group.failures), result.retryAfterMs ?? 0);
      [group.failures, group.error] = [group.failures + 1, result.error];
      return this.#dropExpired(group, nowMs, wallMs);
    }
    return noLosses;
  }

  /** Ends the backoff of all failing groups, because the cause may have been corrected. */
  retryNow(nowMs: number): void {
    for (const group of this.#groups.values()) if (group.failures > 0) group.dueMs = nowMs;
  }

  /** Returns the delivery status of the messages about one alarm, or only of the one with this `line`. */
  findDeliveries(
    alarm: Pick<Alarm, 'rule' | 'key' | 'id'> & { readonly line?: string },
    place: string = placeOf(alarm),
  ): readonly AlarmDelivery[] {
    const aboutAlarm = [...(this.#messagesByPlace.get(place)?.values() ?? [])];
    return aboutAlarm.flatMap((message) =>
      message.alarm !== undefined &&
      message.line !== edgeLine &&
      [anyAlarmId, message.alarm.id].includes(alarm.id) &&
      message.line === (alarm.line ?? message.line)
        ? toDelivery(message, message.alarm, this.#groups.get(message.group))
        : [],
    );
  }

  /** Counts the waiting messages. `failures` and `error` are from the group with the most failures. */
  summarize(): QueueSummary {
    let [waiting, failures, error]: [number, number, string | undefined] = [0, 0, undefined];
    for (const group of this.#groups.values()) {
      waiting += group.waiting.size;
      if (group.waiting.size > 0 && group.failures > failures) ({ failures, error } = group);
    }
    return { waiting, failures, ...(error !== undefined && { error }) };
  }

  /**
   * Drops expired and outdated messages after a failed attempt. An outdated message is not retried, because after the
   * backoff it could arrive later than the message that contradicts it.
   */
  #dropExpired({ waiting, failures, error }: Group, nowMs: number, wallMs: number): Losses {
    const expired: QueuedMessage[] = [];
    let outdated = 0;
    for (const message of waiting.values()) {
      const isOutdated = message.isOutdated === true;
      if (!isOutdated && (message.untilMs ?? Infinity) > wallMs) continue;
      this.#replace(message, { ...message, outcome: { state: 'failed', failures, error } }, nowMs, 0);
      if (isOutdated) outdated += 1;
      else expired.push(message);
    }
    return { expired, outdated };
  }

  /**
   * Corrects `earlierCount` of the alarm changes that replaced a message while it was in flight. That count assumed
   * that the replaced message would never be sent, but its alarms have now been reported.
   */
  #discountReported(messages: readonly QueuedMessage[], nowMs: number): void {
    for (const { place, line, alarm, earlierCount = 0 } of messages) {
      const next = this.find(place, line);
      if (line !== '' || next?.earlierCount === undefined || next.outcome !== undefined) continue;
      const reportedCount = earlierCount + (alarm?.active === false && alarm.id !== next.alarm?.id ? 1 : 0);
      this.#replace(next, { ...next, earlierCount: next.earlierCount - reportedCount }, nowMs, 0);
    }
  }

  /**
   * Queues retries for the deferred addresses of a mail. They expire, because a permanently deferred address would
   * otherwise fill the shared queue.
   */
  #queueDeferredRetries(messages: readonly QueuedMessage[], result: SendResult, nowMs: number, wallMs: number): void {
    if (result.kind !== 'sent' || result.deferred === undefined) return;
    for (const sent of messages) {
      const line = sent.to === undefined ? sent.line + deferredSuffix : sent.line;
      const message = { ...narrowTo(sent, result.deferred), line, untilMs: sent.untilMs ?? wallMs + dayMs };
      const existing = this.find(message.place, line);
      if (existing !== undefined) this.delete(existing);
      this.add({ message, waitMs: sendBackoff.backoffMs, error: result.error }, nowMs);
    }
  }

  /** Deletes the retry for deferred addresses once a newer message has been sent. */
  #dropDeferredRetry({ place, line, outcome }: QueuedMessage): void {
    const retry = outcome?.state === 'sent' ? this.find(place, line + deferredSuffix) : undefined;
    if (retry !== undefined) this.delete(retry);
  }

  #awaitsFirstAttempt(message: QueuedMessage, group: Group | undefined): boolean {
    return group?.failures === 0 && message.to === undefined && !this.#isInFlight(message);
  }

  #isInFlight(message: QueuedMessage): boolean {
    return this.#groups.get(message.group)?.sending?.has(keyOf(message)) === true;
  }

  #startBatch(name: string, group: Group, stepSharesMax: number, nowMs: number): Batch {
    const messages = chooseBatch(group, stepSharesMax);
    group.maySendEarly = group.dueMs <= nowMs && !messages.some((message) => isCritical(message));
    group.urgentMs = Infinity;
    group.sending = new Set(messages.map((message) => keyOf(message)));
    this.#sendingCount += 1;
    this.#groups.delete(name);
    this.#groups.set(name, group);
    return { group: name, messages };
  }

  #replace(existing: QueuedMessage | undefined, replacement: QueuedMessage, nowMs: number, waitMs: number): void {
    const message = replacement.outcome === undefined ? replacement : { ...replacement, content: undefined };
    this.#dropDeferredRetry(message);
    // The delivery status of a message without an alarm is never queried.
    if (message.outcome !== undefined && message.alarm === undefined) {
      if (existing) this.delete(existing);
      return;
    }
    // A replacement does not restart the wait of its group, or an alarm that keeps changing would never be sent.
    const hasWaited = existing?.group === message.group && existing.outcome === undefined;
    if (existing !== undefined) this.#remove(existing);
    this.#put(message, nowMs, hasWaited ? 0 : waitMs);
    this.#store(keyOf(message), message);
  }

  #put(message: QueuedMessage, nowMs: number, waitMs: number): void {
    const { place, line, outcome } = message;
    this.#messagesByPlace.set(
      place,
      (this.#messagesByPlace.get(place) ?? new Map<string, QueuedMessage>()).set(line, message),
    );
    if (outcome !== undefined) {
      if (message.alarm?.active !== true) this.#retainedCleared.set(message, nowMs + endedRetentionMs);
      return;
    }
    const group = this.#groups.get(message.group) ?? createGroup();
    this.#groups.set(message.group, group);
    if (group.waiting.size === 0) group.dueMs = Math.max(group.dueMs, nowMs + waitMs);
    group.waiting.set(keyOf(message), message);
  }

  #remove(message: QueuedMessage): void {
    const messagesBySender = this.#messagesByPlace.get(message.place);
    messagesBySender?.delete(message.line);
    if (messagesBySender?.size === 0) this.#messagesByPlace.delete(message.place);
    this.#groups.get(message.group)?.waiting.delete(keyOf(message));
    this.#retainedCleared.delete(message);
  }
}

/**
 * True if a message replaces `existing`, which normally requires a later time. Two changes of an alarm never share a
 * time, so a message with the same time and an alarm is a duplicate, unless it reports the outcome of sending. A
 * message without an alarm also wins with the same time.
 */
function supersedes({ atMs, outcome, alarm }: QueuedMessage, existing: QueuedMessage): boolean {
  return atMs === existing.atMs ? outcome !== undefined || alarm === undefined : atMs > existing.atMs;
}

/** Sets `earlierCount`. Only the newest change of a `place` is sent, so it counts the alarms that it replaces. */
function withEarlierCount(message: QueuedMessage, existing: QueuedMessage | undefined): QueuedMessage {
  if (message.line !== '' || existing === undefined || existing.outcome !== undefined) return message;
  const earlierCount = (existing.earlierCount ?? 0) + (existing.alarm?.id === message.alarm?.id ? 0 : 1);
  return earlierCount === 0 ? message : { ...message, earlierCount };
}

/**
 * Marks a step message as outdated. It gets its own `line`, so that the next message of its step does not replace it.
 * It loses `alarm`, so that its record is deleted once it is sent.
 */
function toOutdated({ alarm, ...message }: QueuedMessage): QueuedMessage {
  return { ...message, line: `${message.line} outdated`, severity: alarm?.severity, isOutdated: true };
}

function isCritical({ alarm }: QueuedMessage): boolean {
  return alarm?.active === true && alarm.severity === 'critical';
}

/**
 * True if a message notifies a receiver that an alarm has become critical. A message of a step with its own address,
 * which has `content.event`, is never urgent: it waits because of the step's throttle, which applies to every severity.
 */
function isUrgent(message: QueuedMessage, existing: QueuedMessage | undefined): boolean {
  if (!isCritical(message) || message.outcome !== undefined || message.content?.event !== undefined) return false;
  return existing === undefined || !isCritical(existing) || existing.alarm?.id !== message.alarm?.id;
}

function dueMsOf({ dueMs, urgentMs, maySendEarly: mayLeaveEarly, failures, waiting }: Group): number {
  return mayLeaveEarly && failures === 0 && waiting.size > 0 ? Math.min(dueMs, urgentMs) : dueMs;
}

/** Selects the messages that fit into one batch, and returns them in queue order. */
function chooseBatch({ waiting, capacity, failures }: Group, stepSharesMax: number): readonly QueuedMessage[] {
  const [first] = waiting.values();
  const sharesMax = Math.min(capacity, first?.content === undefined ? 1 : stepSharesMax);
  // The messages of a step with its own address, which have `content.event`, stay in queue order in two cases. If each
  // fills a whole batch, they are sent one after the other without a pause, so sorting would gain little. After a
  // failure, sorting would undo the order that `moveToEnd` has chosen.
  if (first?.content?.event !== undefined && (first.share >= 1 || failures > 0)) {
    return takeWhileFitting(waiting.values(), sharesMax);
  }
  const all = [...waiting.values()];
  const chosen = new Set(takeWhileFitting(sortByUrgency(all), sharesMax));
  return all.filter((message) => chosen.has(message));
}

function takeWhileFitting(candidates: Iterable<QueuedMessage>, sharesMax: number): readonly QueuedMessage[] {
  const messages: QueuedMessage[] = [];
  let filled = 0;
  for (const message of candidates) {
    filled += message.share;
    if (filled > sharesMax && messages.length > 0) break;
    messages.push(message);
  }
  return messages;
}

/** Applies the failure of an attempt that the step has already made to the group. */
function applyEarlierFailure(group: Group, { error, retryAfterMs = 0 }: Arrival, nowMs: number): void {
  if (error !== undefined && group.failures === 0) [group.failures, group.error] = [1, error];
  if (retryAfterMs > 0) group.dueMs = Math.max(group.dueMs, nowMs + retryAfterMs);
}

/**
 * Moves failed messages to the end of their group. The server may reject only these, so the others get the next
 * attempt. Messages about one alarm or topic keep their order.
 */
function moveToEnd({ waiting }: Group, failed: readonly QueuedMessage[]): void {
  const orderingKeys = new Set(failed.map((message) => findOrderingKey(message)));
  for (const [key, message] of Array.from(waiting)) {
    if (!orderingKeys.has(findOrderingKey(message))) continue;
    waiting.delete(key);
    waiting.set(key, message);
  }
}

/**
 * Returns the alarm or topic within which the order of messages matters. It is `undefined` for all messages of a
 * receiver, so they move together and keep their order.
 */
function findOrderingKey({ alarm, place, content }: QueuedMessage): string | undefined {
  return content?.event && (alarm === undefined ? content.event.topic : place);
}

function toDelivery(
  { line, outcome, sentMs }: QueuedMessage,
  { change }: Alarm,
  group: Group | undefined,
): AlarmDelivery {
  const { failures = 0, error } = outcome ?? group ?? {};
  const [step = ''] = line.split(' ', 1);
  return {
    ...(step !== '' && { step }),
    state: outcome?.state ?? 'waiting',
    change,
    ...(sentMs !== undefined && { sentMs }),
    failures,
    ...(error !== undefined && { error }),
  };
}

function createGroup(): Group {
  return {
    waiting: new Map(),
    dueMs: -Infinity,
    urgentMs: Infinity,
    maySendEarly: false,
    sending: undefined,
    capacity: Infinity,
    failures: 0,
    error: undefined,
  };
}

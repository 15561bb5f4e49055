import { hashText } from '../../../../base/hash.js';
import { type Backoff, retryDelayMs } from '../../../../base/time/backoff.js';
import type { RuleMessage } from '../../api.js';
import type { Alarm, AlarmDelivery, AlarmSeverity } from '../../api/rule-state.js';
import { rankOf } from './alarm-rank.js';
import { dayMs } from '../../machine/window-calendar.js';

/** A message for people, while it waits and for some time afterwards. */
export interface QueuedMessage {
  /** What it is about: see `placeOf`. */
  readonly place: string;
  /** Its queue, named after who has written it: a step, or `''` for the change of an alarm itself. A place has one message in each line. */
  readonly line: string;
  /** The messages of a group are sent together, and fail together. */
  readonly group: string;
  /** How much of one sending it fills. With 1 it is sent alone, unless `takeDue` allows more. */
  readonly share: number;
  /** Of two messages in a line, the later one stays. */
  readonly atMs: number;
  readonly alarm?: Alarm | undefined;
  /** The earlier alarms of its place that it has replaced before their end was sent. */
  readonly earlierCount?: number | undefined;
  /** From this time of the wall clock on, a failed attempt of its group gives it up. */
  readonly untilMs?: number | undefined;
  /** A text whose alarm has begun or ended while it waited for its turn. */
  readonly isOutdated?: boolean;
  /** The severity of the alarm of such a text. */
  readonly severity?: AlarmSeverity | undefined;
  /** The mail goes only to these addresses, because the others have it. */
  readonly to?: readonly string[] | undefined;
  /** Only while it waits. */
  readonly content?: StepContent | undefined;
  /** Missing while it waits. */
  readonly outcome?: Outcome | undefined;
  /** When a message of this line about the same alarm last arrived. */
  readonly sentMs?: number | undefined;
}

/** What a step has to say. With `event`, the step finds its address and its secrets again. */
export interface StepContent {
  readonly text: string;
  readonly event?: RuleMessage;
  readonly limitKey?: string;
  /** See `NotifySteps.marksOf`. */
  readonly marks?: readonly string[];
}

/** How a message has ended. */
export interface Outcome {
  readonly state: 'sent' | 'failed';
  readonly failures: number;
  readonly error?: string | undefined;
}

/** A message with the time until its first attempt. `error` and `retryAfterMs` are those of an attempt that its step has made. */
export interface Arrival {
  readonly message: QueuedMessage;
  readonly waitMs: number;
  readonly retryAfterMs?: number | undefined;
  readonly error?: string | undefined;
}

/** Messages that are sent as one, the oldest first. */
export interface Batch {
  readonly group: string;
  readonly messages: readonly QueuedMessage[];
}

/** What became of a batch. `held`: a limit allowed no attempt. `refused`: no attempt follows. `deferred`: the addresses of a mail that need another one. */
export type SendResult =
  | {
      readonly kind: 'sent';
      readonly pauseMs: number;
      readonly error?: string | undefined;
      readonly deferred?: readonly string[] | undefined;
    }
  | { readonly kind: 'held'; readonly pauseMs: number }
  | { readonly kind: 'failed' | 'too-large' | 'refused'; readonly error: string; readonly retryAfterMs?: number };

/** The messages that a failed attempt has ended: those past `untilMs`, and those with `isOutdated`. */
export interface Losses {
  readonly expired: number;
  readonly outdated: number;
}

/** What waits in a queue. */
export interface QueueSummary {
  readonly waiting: number;
  /** Failed attempts in a row. */
  readonly failures: number;
  readonly error?: string;
}

interface Group {
  readonly waiting: Map<string, QueuedMessage>;
  dueMs: number;
  /** When the first new critical alarm since the last batch has waited long enough for others. */
  urgentMs: number;
  /** The last batch had no critical alarm, and did not leave early itself. So flapping adds at most one batch to each pause. */
  mayLeaveEarly: boolean;
  /** The keys of the batch that is on its way. */
  sending: ReadonlySet<string> | undefined;
  /** Limits the sum of shares in a batch, once the server has found one too large. */
  capacity: number;
  failures: number;
  error: string | undefined;
}

/** The pauses after failures. */
export const sendPauses: Backoff = { backoffMs: 5000, backoffMaxMs: 120_000 };
/** Batches of one queue that are on their way. Further groups wait. */
const sendingMax = 16;
/** The end of an alarm is remembered this long, because the next owner of its key may repeat the raise. */
const endedMs = 600_000;
/** Ends the line of the copy of a message for deferred addresses. */
const deferredMark = ' deferred';
const noLosses: Losses = { expired: 0, outdated: 0 };

/** The place of the messages about an alarm. */
export function placeOf({ rule, key }: Pick<Alarm, 'rule' | 'key'>): string {
  return `${rule} ${key}`;
}

/** The key of the record of a message. */
export function keyOf({ place, line }: QueuedMessage): string {
  return `${line}\n${place}`;
}

/** The most urgent first. The messages about one alarm keep their order, and a text without an alarm counts as a warning. */
export function sortByUrgency(messages: readonly QueuedMessage[]): readonly QueuedMessage[] {
  const byPlace = new Map<string, number>();
  for (const { place, alarm, severity = 'warning' } of messages) {
    const rank = rankOf(alarm ?? { active: true, severity });
    byPlace.set(place, Math.min(rank, byPlace.get(place) ?? rank));
  }
  return messages.toSorted((left, right) => (byPlace.get(left.place) ?? 0) - (byPlace.get(right.place) ?? 0));
}

/** A mail for some of its addresses. It has a group of its own, so that a full mailbox delays nobody else. */
export function narrowTo(message: QueuedMessage, to: readonly string[]): QueuedMessage {
  return { ...message, to, group: `${message.group} to ${hashText(to.join()) >>> 0}` };
}

/** Decides which messages wait, and when they are sent. Times with `nowMs` are monotonic. It calls `store` for each change of a record. */
export class MessageQueue {
  readonly #store: (key: string, message: QueuedMessage | undefined) => void;
  readonly #places = new Map<string, Map<string, QueuedMessage>>();
  readonly #groups = new Map<string, Group>();
  /** The finished messages about ended alarms, with the time at which they go. The earliest is the first. */
  readonly #ended = new Map<QueuedMessage, number>();
  #sendingCount = 0;

  constructor(store: (key: string, message: QueuedMessage | undefined) => void) {
    this.#store = store;
  }

  find(place: string, line: string): QueuedMessage | undefined {
    return this.#places.get(place)?.get(line);
  }

  /** The messages of one line. */
  list(line: string): readonly QueuedMessage[] {
    return [...this.#places.values()].flatMap((lines) => lines.get(line) ?? []);
  }

  /** Takes a record of an earlier owner. */
  adopt(message: QueuedMessage, nowMs: number): void {
    this.#put(message, nowMs, sendPauses.backoffMs);
  }

  /** A repeated or an older message changes nothing. */
  add(arrival: Arrival, nowMs: number): void {
    const { message, waitMs } = arrival;
    const known = this.find(message.place, message.line);
    if (known !== undefined && !isNew(message, known)) return;
    // An older message that is on its way may arrive after this one, which must then be said again.
    const isOvertaking = known !== undefined && this.#isOnItsWay(known);
    const sentMs = message.sentMs ?? (known?.alarm?.id === message.alarm?.id ? known?.sentMs : undefined);
    const outcome = isOvertaking ? undefined : message.outcome;
    this.#replace(known, { ...withEarlier(message, known), sentMs, outcome }, nowMs, waitMs);
    const group = this.#groups.get(message.group);
    if (group === undefined) return;
    noteAttempt(group, arrival, nowMs);
    if (isUrgent(message, known)) group.urgentMs = Math.min(group.urgentMs, nowMs + waitMs);
  }

  /**
   * Deletes the texts of steps that this change of an alarm makes untrue. With `keepsDue`, a text stays if it only waits for its turn, or nobody
   * would hear of a short alarm. Returns the number of those that failures have kept from people.
   */
  contradict(alarm: Alarm, keepsDue: boolean, nowMs: number): number {
    const lines = this.#places.get(placeOf(alarm));
    if (lines === undefined) return 0;
    let missedCount = 0;
    for (const known of Array.from(lines.values())) {
      if (known.isOutdated === true) continue;
      if (known.line === '' || known.atMs >= alarm.atMs || known.alarm?.active === alarm.active) continue;
      const group = known.outcome === undefined ? this.#groups.get(known.group) : undefined;
      const isKept = keepsDue && this.#awaitsTurn(known, group);
      if (group !== undefined && group.failures > 0) missedCount += 1;
      this.delete(known);
      if (!isKept) continue;
      const kept = toOutdated(known);
      this.#replace(this.find(kept.place, kept.line), kept, nowMs, 0);
    }
    return missedCount;
  }

  delete(message: QueuedMessage): void {
    this.#remove(message);
    this.#store(keyOf(message), undefined);
  }

  /** The batches whose time has come, and the time of the next one. The caller MUST give each to `finish`. `textShares` is the size of a batch of texts. */
  takeDue(nowMs: number, textShares: number = 1): { readonly batches: readonly Batch[]; readonly nextMs: number } {
    const batches: Batch[] = [];
    let nextMs = Infinity;
    // A copy, because a group that had its turn goes to the end.
    for (const [name, group] of Array.from(this.#groups)) {
      if (group.sending !== undefined) continue;
      const hasWork = group.waiting.size + group.failures > 0;
      const dueMs = dueMsOf(group);
      if (dueMs > nowMs) nextMs = Math.min(nextMs, hasWork ? dueMs : Infinity);
      else if (group.waiting.size === 0) this.#groups.delete(name);
      else if (this.#sendingCount < sendingMax) batches.push(this.#begin(name, group, textShares, nowMs));
    }
    for (const [message, untilMs] of this.#ended) {
      if (untilMs > nowMs) break;
      this.delete(message);
    }
    return { batches, nextMs };
  }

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
      this.#defer(current, result, nowMs, wallMs);
      this.#discountTold(messages, nowMs);
    } else {
      if (result.kind === 'too-large') group.capacity = messages.reduce((sum, { share }) => sum + share, 0) / 2;
      else moveToEnd(group, messages);
      group.dueMs = nowMs + Math.max(retryDelayMs(sendPauses, group.failures), result.retryAfterMs ?? 0);
      [group.failures, group.error] = [group.failures + 1, result.error];
      return this.#giveUp(group, nowMs, wallMs);
    }
    return noLosses;
  }

  /** Ends the pauses after failures, because their cause may be corrected. */
  retryNow(nowMs: number): void {
    for (const group of this.#groups.values()) if (group.failures > 0) group.dueMs = nowMs;
  }

  /** What became of the messages about one alarm. */
  findDeliveries(alarm: Pick<Alarm, 'rule' | 'key' | 'id'>): readonly AlarmDelivery[] {
    const lines = [...(this.#places.get(placeOf(alarm))?.values() ?? [])];
    return lines.flatMap((message) =>
      message.alarm?.id === alarm.id ? toDelivery(message, message.alarm, this.#groups.get(message.group)) : [],
    );
  }

  /** It has the failures of the group that has had the most. */
  summarize(): QueueSummary {
    let [waiting, failures, error]: [number, number, string | undefined] = [0, 0, undefined];
    for (const group of this.#groups.values()) {
      waiting += group.waiting.size;
      if (group.waiting.size > 0 && group.failures > failures) ({ failures, error } = group);
    }
    return { waiting, failures, ...(error !== undefined && { error }) };
  }

  /** After the pause of a failure, an outdated text could arrive behind the message that contradicts it. */
  #giveUp({ waiting, failures, error }: Group, nowMs: number, wallMs: number): Losses {
    const losses = { ...noLosses };
    for (const message of waiting.values()) {
      const isOutdated = message.isOutdated === true;
      if (!isOutdated && (message.untilMs ?? Infinity) > wallMs) continue;
      this.#replace(message, { ...message, outcome: { state: 'failed', failures, error } }, nowMs, 0);
      losses[isOutdated ? 'outdated' : 'expired'] += 1;
    }
    return losses;
  }

  /** A message that came while these were on their way has counted what they have now told. */
  #discountTold(messages: readonly QueuedMessage[], nowMs: number): void {
    for (const { place, line, alarm, earlierCount = 0 } of messages) {
      const next = this.find(place, line);
      if (line !== '' || next?.earlierCount === undefined || next.outcome !== undefined) continue;
      const toldCount = earlierCount + (alarm?.active === false && alarm.id !== next.alarm?.id ? 1 : 0);
      this.#replace(next, { ...next, earlierCount: next.earlierCount - toldCount }, nowMs, 0);
    }
  }

  /** The copies expire, or an address that is deferred for ever would fill the queue of all. */
  #defer(messages: readonly QueuedMessage[], result: SendResult, nowMs: number, wallMs: number): void {
    if (result.kind !== 'sent' || result.deferred === undefined) return;
    for (const sent of messages) {
      const line = sent.to === undefined ? sent.line + deferredMark : sent.line;
      const message = { ...narrowTo(sent, result.deferred), line, untilMs: sent.untilMs ?? wallMs + dayMs };
      const known = this.find(message.place, line);
      if (known !== undefined) this.delete(known);
      this.add({ message, waitMs: sendPauses.backoffMs, error: result.error }, nowMs);
    }
  }

  /** A newer message makes the copy for deferred addresses obsolete. */
  #dropDeferred({ place, line, outcome }: QueuedMessage): void {
    const copy = outcome?.state === 'sent' ? this.find(place, line + deferredMark) : undefined;
    if (copy !== undefined) this.delete(copy);
  }

  #awaitsTurn(message: QueuedMessage, group: Group | undefined): boolean {
    return group?.failures === 0 && message.to === undefined && !this.#isOnItsWay(message);
  }

  #isOnItsWay(message: QueuedMessage): boolean {
    return this.#groups.get(message.group)?.sending?.has(keyOf(message)) === true;
  }

  #begin(name: string, group: Group, textShares: number, nowMs: number): Batch {
    const messages = chooseBatch(group, textShares);
    group.mayLeaveEarly = group.dueMs <= nowMs && !messages.some((message) => isCritical(message));
    group.urgentMs = Infinity;
    group.sending = new Set(messages.map((message) => keyOf(message)));
    this.#sendingCount += 1;
    this.#groups.delete(name);
    this.#groups.set(name, group);
    return { group: name, messages };
  }

  #replace(known: QueuedMessage | undefined, given: QueuedMessage, nowMs: number, waitMs: number): void {
    const message = given.outcome === undefined ? given : { ...given, content: undefined };
    this.#dropDeferred(message);
    // Nobody asks what became of a message that is about no alarm.
    if (message.outcome !== undefined && message.alarm === undefined) return known && this.delete(known);
    // A newer message takes over the wait of its group, or an alarm that keeps changing would never be sent.
    const hasWaited = known?.group === message.group && known.outcome === undefined;
    if (known !== undefined) this.#remove(known);
    this.#put(message, nowMs, hasWaited ? 0 : waitMs);
    this.#store(keyOf(message), message);
  }

  #put(message: QueuedMessage, nowMs: number, waitMs: number): void {
    const { place, line, outcome } = message;
    this.#places.set(place, (this.#places.get(place) ?? new Map<string, QueuedMessage>()).set(line, message));
    if (outcome !== undefined) {
      if (message.alarm?.active !== true) this.#ended.set(message, nowMs + endedMs);
      return;
    }
    const group = this.#groups.get(message.group) ?? createGroup();
    this.#groups.set(message.group, group);
    if (group.waiting.size === 0) group.dueMs = Math.max(group.dueMs, nowMs + waitMs);
    group.waiting.set(keyOf(message), message);
  }

  #remove(message: QueuedMessage): void {
    const lines = this.#places.get(message.place);
    lines?.delete(message.line);
    if (lines?.size === 0) this.#places.delete(message.place);
    this.#groups.get(message.group)?.waiting.delete(keyOf(message));
    this.#ended.delete(message);
  }
}

/** The outcome of a message has the time of that message. Only the changes of an alarm never share a time. */
function isNew({ atMs, outcome, alarm }: QueuedMessage, known: QueuedMessage): boolean {
  return atMs === known.atMs ? outcome !== undefined || alarm === undefined : atMs > known.atMs;
}

/** Only the newest change of a place is sent, so it counts the alarms that it replaces. */
function withEarlier(message: QueuedMessage, known: QueuedMessage | undefined): QueuedMessage {
  if (message.line !== '' || known === undefined || known.outcome !== undefined) return message;
  const earlierCount = (known.earlierCount ?? 0) + (known.alarm?.id === message.alarm?.id ? 0 : 1);
  return earlierCount === 0 ? message : { ...message, earlierCount };
}

/** In a line of its own, the next text of its step does not replace it. Without its alarm, the record goes as soon as it is sent. */
function toOutdated({ alarm, ...message }: QueuedMessage): QueuedMessage {
  return { ...message, line: `${message.line} outdated`, severity: alarm?.severity, isOutdated: true };
}

function isCritical({ alarm }: QueuedMessage): boolean {
  return alarm?.active === true && alarm.severity === 'critical';
}

/** True if a receiver learns that an alarm has become critical. The pauses of a step with its own address are limits, which hold for all. */
function isUrgent(message: QueuedMessage, known: QueuedMessage | undefined): boolean {
  if (!isCritical(message) || message.outcome !== undefined || message.content?.event !== undefined) return false;
  return known === undefined || !isCritical(known) || known.alarm?.id !== message.alarm?.id;
}

function dueMsOf({ dueMs, urgentMs, mayLeaveEarly, failures, waiting }: Group): number {
  return mayLeaveEarly && failures === 0 && waiting.size > 0 ? Math.min(dueMs, urgentMs) : dueMs;
}

/** Those that fit into one sending, in their order. */
function chooseBatch({ waiting, capacity, failures }: Group, textShares: number): readonly QueuedMessage[] {
  const [first] = waiting.values();
  const sharesMax = Math.min(capacity, first?.content === undefined ? 1 : textShares);
  // The single messages of a step leave without a pause, and after a failure `moveToEnd` has chosen their order.
  if (first?.content?.event !== undefined && (first.share >= 1 || failures > 0)) {
    return fill(waiting.values(), sharesMax);
  }
  const all = [...waiting.values()];
  const chosen = new Set(fill(sortByUrgency(all), sharesMax));
  return all.filter((message) => chosen.has(message));
}

function fill(candidates: Iterable<QueuedMessage>, sharesMax: number): readonly QueuedMessage[] {
  const messages: QueuedMessage[] = [];
  let filled = 0;
  for (const message of candidates) {
    filled += message.share;
    if (filled > sharesMax && messages.length > 0) break;
    messages.push(message);
  }
  return messages;
}

function noteAttempt(group: Group, { error, retryAfterMs = 0 }: Arrival, nowMs: number): void {
  if (error !== undefined && group.failures === 0) [group.failures, group.error] = [1, error];
  if (retryAfterMs > 0) group.dueMs = Math.max(group.dueMs, nowMs + retryAfterMs);
}

/** The server may fail only for these messages, so the others get the next attempt. Those about one alarm or topic keep their order. */
function moveToEnd({ waiting }: Group, failed: readonly QueuedMessage[]): void {
  const subjects = new Set(failed.map((message) => findSubject(message)));
  for (const [key, message] of Array.from(waiting)) {
    if (!subjects.has(findSubject(message))) continue;
    waiting.delete(key);
    waiting.set(key, message);
  }
}

/** The messages of a receiver have none, so they all keep their order. */
function findSubject({ alarm, place, content }: QueuedMessage): string | undefined {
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
    mayLeaveEarly: false,
    sending: undefined,
    capacity: Infinity,
    failures: 0,
    error: undefined,
  };
}

import type { Clock } from '../../base/clock.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { expectedAtStop } from '../../base/expected-at-stop.ts';
import { LimitedLog } from '../../base/limited-log.ts';
import type { Logger } from '../../base/logger.ts';
import type { BrokerCounters } from './broker-counters.ts';
import type { DropReason } from './machine/session.ts';
import type { ClientReport } from './machine/slot/commands.ts';

export interface ClientReportsDeps {
  readonly clock: Pick<Clock, 'now' | 'wallMs'>;
  readonly logger: Logger;
  readonly counters: BrokerCounters;
}

type Counter = keyof BrokerCounters;

interface Tally {
  readonly kind: Counter;
  count: number;
  lastAt: number;
  why: string;
  topic: string | undefined;
  loggedAt: number;
}

/**
 * Counts, logs and records everything that the broker drops or refuses for a client, so that an operator can find out
 * why a message is missing. A _report_ here is the tally of one kind of incident for one client id, with the reason and
 * topic of the last one. `scalebus client info` shows these reports.
 */
export class ClientReports {
  readonly #deps: ClientReportsDeps;
  readonly #byClient = new BoundedMap<string, Tally[]>(clientsMax);
  /** One rate-limited log per counter, so that many full queues do not hide a refused filter. */
  readonly #logs = new Map<Counter, LimitedLog>();

  constructor(deps: ClientReportsDeps) {
    this.#deps = deps;
  }

  /**
   * Increments a counter, and logs at most one line per minute for each client and counter. `clientId` is empty if no
   * single client is affected.
   */
  add(kind: Counter, clientId: string, why: string, topic?: string): void {
    this.#log(clientId, this.#count(kind, clientId, why, topic), false);
  }

  /** Reports a refused message that its client will send again. */
  addPostponed(clientId: string, why: string, topic: string): void {
    this.#log(clientId, this.#count('messagesRefused', clientId, why, topic), true);
  }

  /** Like `add`, for an incident that another part of the node has logged. */
  addWithoutLog(kind: Counter, clientId: string, why: string, topic: string): void {
    this.#count(kind, clientId, why, topic);
  }

  /** Reports a message that was not delivered to its client. */
  drop(why: DropReason, clientId: string, topic?: string): void {
    const { kind, text } = drops[why];
    this.add(kind, clientId, text, topic);
  }

  /** Returns the reports that this node has recorded for a client id. */
  find(clientId: string): readonly ClientReport[] {
    return (this.#byClient.get(clientId) ?? []).map(({ kind, count, lastAt, why, topic }) => ({
      kind,
      count,
      lastAt: Math.floor(lastAt),
      why,
      topic,
    }));
  }

  #count(kind: Counter, clientId: string, why: string, topic: string | undefined): Tally {
    const { clock, counters } = this.#deps;
    const tally = this.#tallyOf(kind, clientId);
    counters[kind] += 1;
    tally.count += 1;
    tally.lastAt = clock.wallMs();
    tally.why = why;
    tally.topic = topic?.slice(0, stringLengthMax);
    return tally;
  }

  #tallyOf(kind: Counter, clientId: string): Tally {
    const tallies = this.#byClient.get(clientId) ?? [];
    for (const tally of tallies) if (tally.kind === kind) return tally;
    const tally = { kind, count: 0, lastAt: 0, why: '', topic: undefined, loggedAt: -Infinity };
    this.#byClient.set(clientId, [...tallies, tally]);
    return tally;
  }

  #log(clientId: string, tally: Tally, isExpectedAtStop: boolean): void {
    const now = this.#deps.clock.now();
    if (now - tally.loggedAt < logPeriodMs) return;
    tally.loggedAt = now;
    const { kind, count, why, topic } = tally;
    const log = this.#logs.get(kind) ?? new LimitedLog(this.#deps.logger, this.#deps.clock);
    this.#logs.set(kind, log);
    const fields = {
      ...(clientId === '' ? {} : { clientId: clientId.slice(0, stringLengthMax) }),
      ...(topic === undefined ? {} : { topic }),
      reason: why,
      ...(count === 1 ? {} : { count }),
    };
    log.warn(logMessages[kind] ?? 'a message for an MQTT client was dropped', expectedAtStop(fields, isExpectedAtStop));
  }
}

const clientsMax = 10_000;
const stringLengthMax = 200;
const logPeriodMs = 60_000;

const logMessages: Readonly<Partial<Record<Counter, string>>> = {
  messagesRefused: 'a message of an MQTT client was refused',
  filtersRefused: 'an MQTT client may not subscribe to a filter',
  violations: 'an MQTT client was disconnected because it broke a rule of MQTT',
  unconfirmed: 'an MQTT message may not have reached all its subscribers',
  throttled: 'an MQTT client is read more slowly',
  retainRefused: 'a message of an MQTT client was not retained',
  willsDropped: 'the will of an MQTT client was dropped',
  evicted: 'an MQTT client was disconnected',
  sessionsExpired: 'the session of an MQTT client has expired',
  unreadable: 'the MQTT broker cannot read something that it has stored',
  headersDropped: 'user properties of an MQTT message are missing in its device event',
};

const drops: Readonly<Record<DropReason, { readonly kind: Counter; readonly text: string }>> = {
  'queue-full': { kind: 'droppedFull', text: 'its queue is full; see queueMax and queueBytesMax' },
  expired: { kind: 'droppedExpired', text: 'the message has waited beyond its expiry, or beyond queueAgeMax' },
  'too-large': { kind: 'droppedTooLarge', text: 'the message is larger than the client accepts' },
  'not-connected': { kind: 'droppedNotConnected', text: 'it is not connected, and no session keeps the message' },
  'not-reading': { kind: 'droppedNotReading', text: 'it does not read fast enough; see bufferedMax' },
  'not-allowed': { kind: 'droppedNotAllowed', text: 'it may not read the topic' },
  revoked: { kind: 'droppedNotAllowed', text: 'its login was revoked before its delayed message was due' },
  refused: { kind: 'droppedRefused', text: 'the client refused the message' },
};

import type { CancelToken } from '../../base/cancel.ts';
import type { OutsiderErrors } from '../../base/outsider-errors.ts';
import { ClusterError } from '../../base/errors.ts';
import { normalizeTopic } from '../../base/topic.ts';
import type { Logger } from '../../base/logger.ts';
import type { BusApi, BusEvent, BusSubscription } from '../../cluster/bus/api.ts';
import type { Counter, Metrics } from '../../io/metrics/api.ts';
import { errorToRefusal, type Refusal, refusalToError } from './refusal.ts';
import type { Principal } from '../../cluster/access/principal.ts';
import type { AdaptRequest } from './api/hub-files.ts';
import {
  addRetainerHeader,
  addUserHeader,
  bothSidesHeader,
  derivedHeader,
  isPerClusterGroup,
  viaHeader,
  withoutSystemHeaders,
} from '../../cluster/access/system-names.ts';
import type { EdgeQuotas } from './limits/edge-quotas.ts';
import type { OutboxEntry } from './outbox/outbox-messages.ts';
import type { AdmittedEvent, OutboxReceiver } from './outbox/outbox-receiver.ts';
import { edgeMetrics } from './edge-metrics.ts';
import { CommonRules } from './common-rules.ts';
import type { TopicGroups } from './topic-groups.ts';

/** A message of the protocol that carries events and requests over an edge link. */
export type LiveMessage =
  | ({ readonly kind: 'event'; readonly outbox?: OutboxEntry | undefined } & LiveEvent)
  | { readonly kind: 'request'; readonly id: number; readonly timeoutMs: number; readonly event: LiveEvent }
  | { readonly kind: 'answer'; readonly id: number; readonly value: unknown; readonly headers: LiveHeaders }
  | Refusal;

type EventMessage = Extract<LiveMessage, { kind: 'event' }>;
type LiveHeaders = Readonly<Record<string, string>>;

/** An event or request that crosses the link. */
export interface LiveEvent {
  readonly topic: string;
  readonly value: unknown;
  readonly headers: LiveHeaders;
  /**
   * The consumer groups that have a member on the sending side. A group must get each event only once, so its members
   * on the other side are skipped. That does not apply to rules and bridges, which are separate on each side even if
   * their names are equal.
   */
  readonly groups: readonly string[];
  /** The fingerprints of the sending side's rules, if they have changed since its last event. See `CommonRules`. */
  readonly rules?: readonly string[];
}

/** Topic patterns that may cross a live link, from the point of view of one side. */
export interface LivePatterns {
  /** Events that this side forwards to the other. */
  readonly sent: readonly string[];
  /** Requests that this side forwards to the other. */
  readonly asked: readonly string[];
}

export interface LiveLinkParts {
  readonly bus: BusApi;
  readonly logger: Logger;
  /** The edge's account: the name of this link on both sides. */
  readonly edge: string;
  readonly patterns: LivePatterns;
  /**
   * The edge's account with its permissions. Set only on the hub side, because an edge trusts its hub.
   *
   * An account can have a topic prefix. With `/site1`, the edge's event `/boiler/t` becomes `/site1/boiler/t` at the
   * hub, and the prefix is removed from requests to the edge.
   */
  readonly principal?: Principal;
  /** Hides unexpected errors from the edge. Set only on the hub side. */
  readonly outsiderErrors?: OutsiderErrors;
  /** Quotas of the edge. Set only on the hub side. */
  readonly quotas?: EdgeQuotas;
  /** Adapts requests from the hub before they are passed on. Set only on the edge side. */
  readonly adaptRequest?: AdaptRequest;
  /** Whether the events of a topic cross through the edge's outbox instead. Set only on the edge side. */
  readonly isInOutbox?: (topic: string) => boolean;
  /** Publishes and acknowledges the events from the edge's outbox. Set only on the hub side. */
  readonly outboxReceiver?: Pick<OutboxReceiver, 'receive'>;
  readonly groupsOf: (topic: string) => TopicGroups;
  readonly metrics: Metrics;
  readonly send: (message: LiveMessage) => void;
  /** Returns false while the other side is too slow. Events are then dropped and counted, and requests fail. */
  readonly hasCapacity: () => boolean;
}

/** Maximum time for which the other side waits for a response. The deadline of the requester usually expires first. */
const requestTimeoutMaxMs = 60_000;

/**
 * One side of the link that carries events and requests between an edge (a cluster at a remote site) and its hub (the
 * central cluster) while they are connected. It stores nothing: data that must survive an outage goes through streams,
 * such as the edge's *outbox* of device messages, whose records cross this link too (`OutboxSender`).
 *
 * The link subscribes to its patterns on the local bus and forwards what matches. It republishes what it receives, with
 * the edge's name added to the `via` header. A message that already has this name there is never forwarded again, which
 * prevents loops. What a rule or bridge makes from it is a new message (`derivedHeader`), and those count their own
 * hops. What a rule makes that runs on both sides does not cross back (`bothSidesHeader`). The hub side also enforces
 * the edge's permissions and quotas.
 */
export class LiveLink {
  readonly #droppedCounter: Counter;
  readonly #parts: LiveLinkParts;
  readonly #prefix: string;
  readonly #subscriptions: readonly BusSubscription[];
  /** Forwarded requests that wait for a response, by id. */
  readonly #pending = new Map<
    number,
    { readonly resolve: (value: unknown) => void; readonly reject: (error: ClusterError) => void }
  >();
  readonly #commonRules = new CommonRules();
  #lastId = 0;
  #hasWarned = false;

  constructor(parts: LiveLinkParts) {
    this.#parts = parts;
    const { bus, edge, patterns, metrics, principal } = parts;
    const prefix = principal?.scope.prefix ?? '';
    this.#prefix = prefix;
    this.#droppedCounter = edgeMetrics.dropped.in(metrics);
    const subscriptions: BusSubscription[] = [];
    if (patterns.sent.length > 0) {
      subscriptions.push(bus.subscribe(patterns.sent, (event) => this.#forwardEvent(event), { id: `edge ${edge}` }));
    }
    if (patterns.asked.length > 0) {
      const forwarded = patterns.asked.map((pattern) => `${prefix}${pattern.startsWith('/') ? '' : '/'}${pattern}`);
      subscriptions.push(
        bus.respond(forwarded, (event, { cancel }) => this.#forwardRequest(event, cancel), {
          id: `edge ${edge} answers`,
        }),
      );
    }
    this.#subscriptions = subscriptions;
  }

  /** Handles a message from the other side. */
  receive(message: LiveMessage): void {
    if (message.kind === 'event') this.#publish(message);
    else if (message.kind === 'request') void this.#serveRequest(message);
    else {
      const pendingRequest = this.#pending.get(message.id);
      this.#pending.delete(message.id);
      if (message.kind !== 'answer') pendingRequest?.reject(refusalToError(message));
      else pendingRequest?.resolve(message.value);
    }
  }

  /** Sends an event from the edge's outbox. Returns false, and sends nothing, if it has come from the hub. */
  sendFromOutbox(event: BusEvent & { readonly timeMs: number }, outbox: OutboxEntry | undefined): boolean {
    const { topic, value, timeMs } = event;
    const headers = this.#findHeadersToSend(event);
    if (headers === undefined) return false;
    this.#parts.send({ ...this.#toMessage(topic, value, headers, timeMs), outbox });
    return true;
  }

  /** Reports an event from the other side that cannot be published. */
  drop(topic: string, error: unknown): void {
    this.#droppedCounter.add(1);
    if (!this.#hasWarned) {
      this.#parts.logger.warn('an event that came over an edge link could not be published', { topic, error });
    }
    this.#hasWarned = true;
  }

  stop(): void {
    for (const subscription of this.#subscriptions) subscription.stop();
    const error = new ClusterError('link-lost', `edge ${this.#parts.edge} lost its hub during the request`);
    for (const { reject } of this.#pending.values()) reject(error);
    this.#pending.clear();
  }

  #forwardEvent(event: BusEvent): void {
    const { topic, value } = event;
    const headers = this.#findHeadersToSend(event);
    if (headers === undefined || this.#parts.principal?.allows('receive', event) === false) return;
    const { hasCapacity, send, isInOutbox } = this.#parts;
    if (isInOutbox?.(topic) === true) return;
    if (!hasCapacity()) {
      this.#droppedCounter.add(1);
      return;
    }
    send(this.#toMessage(topic, value, headers));
  }

  #toMessage(topic: string, value: unknown, headers: LiveHeaders, timeMs = Infinity): EventMessage {
    const { subscribing: groups, fingerprints } = this.#parts.groupsOf(topic);
    const message = { kind: 'event', topic, value, headers, groups } as const;
    const rules = this.#commonRules.takeUpdate(fingerprints, timeMs);
    return rules === undefined ? message : { ...message, rules };
  }

  async #forwardRequest(request: BusEvent, cancel: CancelToken): Promise<unknown> {
    const { topic, value } = request;
    const headers = this.#findHeadersToSend(request);
    const { edge, principal, hasCapacity, send, groupsOf } = this.#parts;
    const unprefixedTopic = topic.slice(this.#prefix.length);
    if (headers === undefined || principal?.allows('answer', unprefixedTopic) === false) {
      throw new ClusterError('no-responders', `nobody answers ${topic}`);
    }
    if (!hasCapacity()) throw new ClusterError('overloaded', `the link of edge ${edge} is too slow for its traffic`);
    const id = (this.#lastId += 1);
    const response = new Promise((resolve, reject) => this.#pending.set(id, { resolve, reject }));
    const unlisten = cancel.listen((reason) => this.#pending.get(id)?.reject(ClusterError.from(reason, 'cancelled')));
    const event = { topic: unprefixedTopic, value, headers, groups: groupsOf(topic).responding };
    send({ kind: 'request', id, timeoutMs: requestTimeoutMaxMs, event });
    try {
      return await response;
    } finally {
      unlisten();
      this.#pending.delete(id);
    }
  }

  #publish(event: EventMessage): void {
    const { bus, outboxReceiver } = this.#parts;
    // With a prefix, an event has another topic on each side, so a rule that gets it here may not have got it there.
    this.#commonRules.receiveUpdate(this.#prefix === '' ? event.rules : event.rules && []);
    if (event.outbox !== undefined && outboxReceiver !== undefined) {
      outboxReceiver.receive(event.outbox, event, () => this.#admit(event));
      return;
    }
    try {
      const { topic, value, options } = this.#admit(event);
      bus.publish(topic, value, options);
    } catch (error) {
      this.drop(event.topic, error);
    }
  }

  /** Checks an event from the other side against permissions and quotas, and returns it as this side publishes it. */
  #admit(event: LiveEvent): AdmittedEvent {
    const { topic, value, headers, groups } = event;
    const { principal, quotas, groupsOf } = this.#parts;
    const normalizedTopic = normalizeTopic(topic);
    principal?.require('edge-publish', normalizedTopic);
    quotas?.takeMessage(value);
    const localTopic = this.#prefix + normalizedTopic;
    const viaHeaders = this.#withVia(headers);
    const common = this.#commonRules.mayHaveAny ? this.#commonRules.toHeader(groupsOf(localTopic)) : '';
    if (common !== '') viaHeaders[bothSidesHeader] = common;
    const options = {
      headers: principal === undefined ? viaHeaders : addRetainerHeader(viaHeaders, principal),
      // The other side must not be able to keep an event from the rules, bridges and broker of this one.
      exceptGroups: groups.some(isPerClusterGroup) ? groups.filter((group) => !isPerClusterGroup(group)) : groups,
    };
    return { topic: localTopic, value, options };
  }

  async #serveRequest(request: Extract<LiveMessage, { kind: 'request' }>): Promise<void> {
    const { id, timeoutMs, event } = request;
    const { bus, send, principal } = this.#parts;
    let release: (() => void) | undefined;
    try {
      principal?.require('request', normalizeTopic(event.topic));
      this.#parts.quotas?.takeMessage(event.value);
      release = this.#parts.quotas?.hold(event);
      const viaHeaders = this.#withVia(event.headers);
      const options = {
        timeoutMs: Math.min(timeoutMs, requestTimeoutMaxMs),
        headers:
          principal === undefined
            ? viaHeaders
            : addUserHeader(event.topic, viaHeaders, principal.name, principal.scope),
        exceptGroups: event.groups,
      };
      const adaptation = this.#parts.adaptRequest?.(event.topic, event.value);
      const adapted = adaptation === undefined ? undefined : await adaptation;
      const { value, headers } = await bus.request(event.topic, (adapted ?? event).value, options);
      send({ kind: 'answer', id, value: adapted === undefined ? value : adapted.adaptResponse(value), headers });
    } catch (error) {
      send(errorToRefusal(id, this.#parts.outsiderErrors?.hide(error) ?? error));
    } finally {
      release?.();
    }
  }

  /** Returns the headers with which a message crosses this link, or `undefined` if it has already crossed it. */
  #findHeadersToSend({ headers }: BusEvent): LiveHeaders | undefined {
    const namesThisLink = headers[viaHeader]?.split(' ').includes(this.#parts.edge) === true;
    if (headers[derivedHeader] === undefined) return namesThisLink ? undefined : withoutLocalMarks(headers);
    const sent = withoutLocalMarks(headers);
    const { [viaHeader]: _via, ...withoutVia } = sent;
    // A message that goes back the way its cause came must not be stopped by the further links of that way.
    return namesThisLink ? withoutVia : sent;
  }

  #withVia(received: LiveHeaders): Record<string, string> {
    // A forged mark would let the event cross back, or suppress the outputs of a rule.
    const unmarked = withoutLocalMarks(received);
    const headers = this.#parts.principal === undefined ? unmarked : withoutSystemHeaders(unmarked, 'edge');
    const before = headers[viaHeader];
    return { ...headers, [viaHeader]: before === undefined ? this.#parts.edge : `${before} ${this.#parts.edge}` };
  }
}

/** Removes the headers that apply only within one cluster. Returns `headers` itself if there are none. */
function withoutLocalMarks(headers: LiveHeaders): LiveHeaders {
  if (headers[derivedHeader] === undefined && headers[bothSidesHeader] === undefined) return headers;
  const { [derivedHeader]: _derived, [bothSidesHeader]: _bothSides, ...others } = headers;
  return others;
}

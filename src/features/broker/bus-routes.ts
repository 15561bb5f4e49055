/**
 * Connects the MQTT broker to the event bus, on which the MQTT topic `a/b` is `/mqtt/a/b`.
 *
 * A _program_ is application code that uses the bus directly, and the _intake_ is the subscription through which the
 * brokers receive its messages. A _sink_ is a stream, rule or bridge that must have a message before it is
 * acknowledged; only a node with a `durablePublisher` waits for sinks. An `Outcome` is the MQTT reason code
 * for the acknowledgement, or a promise of it. `codes.busy` makes the client resend.
 */
import { after, type Clock, type MonotonicMs } from '../../base/clock.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { ClusterError } from '../../base/errors.ts';
import { countSteps, type Sliced, SliceQueue } from '../../base/time/slices.ts';
import type { Message } from '../../io/mqtt/machine/message.ts';
import { codes } from '../../io/mqtt/machine/reason-codes.ts';
import { type Period, Router } from './machine/router.ts';
import type { ClientSession, Subscription } from './machine/session.ts';
import { findRecipient, findTopicError } from '../../io/mqtt/machine/topic-filter.ts';
import type {
  BusApi,
  BusEvent,
  BusSubscription,
  ConfirmOptions,
  ConfirmReport,
  PublishOptions,
  Receipt,
} from '../../cluster/bus/api.ts';
import { awaitedHandler, type SinkOptions } from '../../cluster/bus/bypass.ts';
import type { DurablePublisher, KeepOutcome } from '../../state/sinks/api.ts';
import type { ClientReports } from './client-reports.ts';
import type { Outcome } from './cluster/outcome.ts';
import {
  eventToMessage,
  intakeGroup,
  messageToOptions,
  withMessageId,
  withPublisher,
  hasTooManyBytes,
} from './api/event-message.ts';
import { ClientFilterSubscription } from './interest.ts';
import { findBusTopic, findMqttTopic, mqttPatterns } from '../../io/mqtt/machine/topic-map.ts';
import { isFromOtherCluster } from '../../cluster/access/system-names.ts';
import { recoverReport } from '../../cluster/bus/unconfirmed.ts';

export interface BusRoutesDeps {
  readonly bus: BusApi;
  readonly clock: Clock;
  readonly reports: ClientReports;
  /** Whether no other node is in the cluster. */
  readonly isAlone: () => boolean;
  readonly durablePublisher: DurablePublisher | undefined;
  /** Whether an acknowledgement waits until the subscribers on the bus have received a message, or have handled it. */
  readonly confirm: 'delivered' | 'handled';
  /** Whether `{parent}/p2p/{clientId}` addresses a single client. */
  readonly p2p: boolean;
  readonly publisherHeader: boolean;
  /** Called before a new retained message is delivered to the clients of this node. */
  readonly onRetained: (message: Message) => void;
  /** Called when a non-shared subscription is added or removed. */
  readonly onFilter: (filter: string, change: 1 | -1) => void;
  /** Called for a message that a program has published on the bus. Only one broker in the cluster gets this call. */
  readonly onProgramMessage: (message: Message) => void;
}

/**
 * Routes messages between the clients of this node and the bus. A client's message is published on the bus once, and
 * local clients receive it from there, so programs, other nodes and clients all see the same events.
 *
 * It has two bus subscriptions:
 * - `#clientSubscription` covers the filters of the local clients. The router matches its events to their sessions.
 * - `#intake` belongs to a group of all brokers, so that exactly one of them passes each message from a program to
 *   `onProgramMessage`.
 *
 * The bus normally calls local handlers synchronously. While `publish` runs, `#publishing` therefore identifies the
 * event as this broker's own, which saves converting it back to a message. Messages with an id may be published more
 * than once, and are deduplicated before delivery.
 */
export class BusRoutes {
  /** Incremented whenever the local subscribers of some topic may have changed. */
  revision = 0;
  readonly #deps: BusRoutesDeps;
  readonly #router = new Router(() => void (this.revision += 1));
  readonly #clientSubscription: ClientFilterSubscription;
  /**
   * Adds and removes the filters of large sessions in time slices. Both use one queue, so that removals cannot pile up.
   */
  readonly #slices: SliceQueue;
  #isStopped = false;
  /** The ids of recently routed messages that may be published more than once, such as wills, for deduplication. */
  readonly #seenIds = new BoundedMap<string, true>(idsMax);
  /**
   * Cache from bus topic to MQTT topic. The router then gets the same string instance, which it need not hash again.
   */
  readonly #mqttTopicCache = new Map<string, string>();
  #intake: BusSubscription | undefined;
  #intakePatterns: readonly string[] = ['/mqtt/**'];
  /** The client message that `publish` is publishing right now. */
  #publishing: Message | undefined;
  #publishingBusTopic = '';
  /**
   * What to add to the bus's count of the receivers of `#publishing`. The bus counts `#clientSubscription` as one
   * receiver, however many local clients get the message through it. So this is the number of those clients minus one.
   */
  #receiverCorrection = 0;
  /**
   * Maps a confirmation to its reason code, so that messages that share a confirmation also share one outcome promise.
   */
  readonly #outcomes = new WeakMap<Promise<number>, Promise<number>>();

  constructor(deps: BusRoutesDeps) {
    this.#deps = deps;
    this.#slices = new SliceQueue(deps.clock);
    this.#clientSubscription = new ClientFilterSubscription(deps, (event) => this.#onEvent(event));
  }

  /** Starts the intake. Its group is `local-first`, so a program on a node with a broker always uses that broker. */
  start(): void {
    // If an event cannot be converted to a message, `#onIntake` returns the error. The normal handler does not
    // throw it, because the bus would log every such error. Only `awaitedHandler` does: the bus calls that variant when
    // the publisher waits for the result, and so can be told.
    const awaited: SinkOptions = { [awaitedHandler]: (event) => throwRefusal(this.#onIntake(event)) };
    this.#intake = this.#deps.bus.subscribe(this.#intakePatterns, (event) => void this.#onIntake(event), {
      ...awaited,
      id: intakeGroup,
      group: { name: intakeGroup, strategy: 'local-first' },
    });
  }

  /** Extends the intake to messages that programs publish for tenants. */
  followTenants(): void {
    this.#intakePatterns = mqttPatterns;
    this.#intake?.update(mqttPatterns);
  }

  /** Returns the reason code with which `publish` would refuse the message, if any. */
  findRefusal(message: Message): number | undefined {
    if (findBusTopic(message.topic) === undefined) return codes.topicInvalid;
    return messageToOptions(message, this.#deps.clock.now()) === undefined ? codes.quota : undefined;
  }

  /** True for an ordinary topic that has no sink, no subscriber on the bus, and none among the connected clients. */
  hasNoSubscribers(topic: string): boolean {
    const { bus, durablePublisher, p2p } = this.#deps;
    const busTopic = findBusTopic(topic);
    if (busTopic === undefined || findRecipient(topic, p2p) !== undefined) return false;
    if (durablePublisher?.isNeeded(busTopic) === true) return false;
    return (
      bus.forwarding?.audience.isEmpty(busTopic, ignoredReceivers, this.#clientSubscription.subscription) === true &&
      !this.#router.has(topic)
    );
  }

  /**
   * Publishes a message on the bus, and returns its reason code.
   *
   * `id` is set for a message that another node may publish a second time: a will, or a QoS 2 message of a persistent
   * session. The outcome of such a message waits for the other nodes even at QoS 0, so that nothing overtakes a will.
   *
   * `waitMs` is how long to wait for unavailable sinks. A message with an `id` but without `waitMs` is treated as a
   * will.
   */
  publish(message: Message, id: string | undefined, waitMs?: number): Outcome {
    const busTopic = findBusTopic(message.topic);
    const baseOptions = messageToOptions(message, this.#deps.clock.now());
    if (busTopic === undefined) return codes.topicInvalid;
    if (baseOptions === undefined) return codes.quota;
    const options = this.#deps.publisherHeader ? withPublisher(baseOptions, message) : baseOptions;
    this.#publishing = message;
    this.#publishingBusTopic = busTopic;
    this.#receiverCorrection = 0;
    try {
      const { durablePublisher, confirm } = this.#deps;
      if (durablePublisher?.isDurable === true && this.#needsSinks(durablePublisher, message, busTopic)) {
        const sinkOptions =
          id === undefined
            ? { lingers: mayLinger(durablePublisher, message), ...options }
            : { ...withMessageId(options, id, message.publisher), id };
        return this.#awaitSinks(
          message,
          durablePublisher.keep(busTopic, message.payload, { ...sinkOptions, level: confirm, waitMs }),
        );
      }
      if (id === undefined) return this.#send(busTopic, message, options, message.qos > 0);
      const optionsWithId = withMessageId(options, id, message.publisher);
      if (waitMs !== undefined) return this.#send(busTopic, message, optionsWithId, true);
      return this.#sendIndividually(busTopic, message, optionsWithId, willConfirmation);
    } catch (error) {
      return toCode(error);
    } finally {
      this.#publishing = undefined;
    }
  }

  /**
   * Whether a message must go through the `DurablePublisher`. A QoS 0 message is not acknowledged, and normally need
   * not. But if an earlier message of its client still waits there for a batch (`holds`), it must queue behind that
   * one, or it would reach the sinks first.
   */
  #needsSinks(sinks: DurablePublisher, { qos, publisher }: Message, busTopic: string): boolean {
    if (qos > 0) return this.#deps.confirm === 'handled' || sinks.isNeeded(busTopic);
    return sinks.pace?.holds(publisher) === true && sinks.isNeeded(busTopic);
  }

  /** Invalidates cached routing decisions after read permissions have changed. */
  forgetReaders(): void {
    this.#router.invalidateCache();
  }

  /** Delivers a message only to the clients of this node. */
  publishHere(message: Message): void {
    this.#router.route(message, this.#deps.clock.now());
  }

  /** Like `publishHere`, for the subscriptions of a period. Returns the sessions that had no capacity. */
  publishLate(period: Period, message: Message): ClientSession[] {
    return this.#router.routeLate(period, message, this.#deps.clock.now());
  }

  /** True if `publishLate` would reach a client. */
  hasSubscriptionFrom(period: Period, topic: string): boolean {
    return this.#router.hasFrom(period, topic);
  }

  /**
   * Adds or replaces a non-shared subscription. `isNew` is false if the session already had this filter. Resolves when
   * every node knows the subscription, or returns `undefined` if they already do.
   */
  subscribe(session: ClientSession, subscription: Subscription, isNew: boolean): Promise<void> | undefined {
    this.#router.add(session, subscription, this.#deps.clock.now());
    if (isNew) this.#deps.onFilter(subscription.filter, 1);
    if (isNew) this.#clientSubscription.add(subscription.filter);
    return this.#deps.isAlone() ? undefined : this.#clientSubscription.whenKnown();
  }

  /**
   * Announces these filters to the other nodes ahead of subscribing. Calls `onReady` exactly once: when they know the
   * filters, after `announceMsMax`, or when the returned function is called.
   */
  announceFilters(filters: readonly string[], onReady: () => void): (() => void) | undefined {
    const { clock, isAlone } = this.#deps;
    if (filters.length === 0 || isAlone()) {
      onReady();
      return undefined;
    }
    for (const filter of filters) this.#clientSubscription.add(filter);
    let isDone = false;
    const end = (): void => {
      if (isDone) return;
      isDone = true;
      cancelTimer();
      onReady();
      for (const filter of filters) this.#clientSubscription.delete(filter);
    };
    const cancelTimer = clock.setTimer(after(clock.now(), announceMsMax), end);
    void Promise.resolve(this.#clientSubscription.whenKnown()).then(end);
    return end;
  }

  /**
   * Like `announceFilters`, for a session with many filters. Calls `add` for a slice of them in each turn of the event
   * loop. Cancelling skips the rest.
   */
  resume<Item extends { readonly filter: string }>(
    items: readonly Item[],
    add: (item: Item) => void,
    onReady: () => void,
  ): () => void {
    let endWait: (() => void) | undefined;
    const cancelSlices = this.#slices.add(
      visitFilters(items, add, () => {
        // `add` has subscribed to all filters, so only the wait of `announceFilters` is needed. That wait covers every
        // filter added so far, and passing one filter is enough to trigger it.
        endWait = this.announceFilters(
          items.slice(0, 1).map(({ filter }) => filter),
          onReady,
        );
      }),
    );
    return () => {
      cancelSlices();
      (endWait ?? onReady)();
    };
  }

  /**
   * Ends all subscriptions of a session with many filters. Delivery stops immediately, and the filters are removed in
   * time slices.
   */
  unsubscribeAll(session: ClientSession): void {
    this.#slices.add(this.#removeFilters(this.#router.retire(session)));
  }

  *#removeFilters(filters: Iterable<string>): Sliced<void> {
    const isSliceUsedUp = countSteps(sliceSteps);
    for (const filter of filters) {
      if (this.#isStopped) return;
      this.#deps.onFilter(filter, -1);
      this.#clientSubscription.delete(filter);
      if (isSliceUsedUp(stepsOf(filter))) yield;
    }
  }

  unsubscribe(session: ClientSession, filter: string): void {
    this.#router.delete(session, filter);
    this.#deps.onFilter(filter, -1);
    this.#clientSubscription.delete(filter);
  }

  stop(): void {
    this.#isStopped = true;
    this.#clientSubscription.stop();
    this.#intake?.stop();
  }

  /**
   * Publishes through the bus's fast path (`forwarding`) if possible, on which many messages share one confirmation.
   * With `isConfirmed`, the outcome waits until the other nodes have the message.
   */
  #send(busTopic: string, message: Message, options: PublishOptions, isConfirmed: boolean): Outcome {
    const { bus, confirm } = this.#deps;
    const sent =
      message.qos > 0 && confirm === 'handled'
        ? undefined
        : bus.forwarding?.publish(busTopic, message.payload, options, isConfirmed);
    if (sent === undefined) {
      return this.#sendIndividually(busTopic, message, options, isConfirmed ? defaultConfirmation : undefined);
    }
    // `missing` resolves with the number of nodes that did not confirm. It is undefined if there is nothing to wait
    // for.
    if (sent.missing === undefined) {
      return sent.reached + this.#receiverCorrection > 0 ? codes.success : codes.noSubscribers;
    }
    let outcome = this.#outcomes.get(sent.missing);
    if (outcome === undefined) {
      outcome = sent.missing.then((count) => {
        this.#reportUnconfirmed(message, count);
        return codes.success;
      });
      this.#outcomes.set(sent.missing, outcome);
    }
    return outcome;
  }

  async #awaitSinks(message: Message, storing: Promise<KeepOutcome>): Promise<number> {
    // Local delivery has already happened. Save its count before the next message resets it.
    const reached = this.#receiverCorrection;
    const outcome = await storing;
    // `kept` means that the sinks have stored the message.
    if (outcome.kind !== 'kept') return outcome.kind === 'retry' ? codes.busy : toRefusal(outcome.error);
    this.#reportUnconfirmed(message, outcome.missing);
    return outcome.reached + reached > 0 ? codes.success : codes.noSubscribers;
  }

  /**
   * The general path, without `bus.forwarding`. The message gets a confirmation of its own, unless `confirmation` is
   * undefined.
   */
  #sendIndividually(
    busTopic: string,
    message: Message,
    options: PublishOptions,
    confirmation: ConfirmOptions | undefined,
  ): Outcome {
    const { bus, isAlone } = this.#deps;
    const awaitsHandlers = message.qos > 0 && this.#deps.confirm === 'handled';
    if (
      confirmation === undefined ||
      (!awaitsHandlers && (isAlone() || bus.staysLocal?.(busTopic, options) === true))
    ) {
      return receiptToCode(bus.publish(busTopic, message.payload, options), this.#receiverCorrection);
    }
    const confirmed = bus
      .publishConfirmed(busTopic, message.payload, {
        ...options,
        ...(awaitsHandlers ? handledConfirmation : confirmation),
      })
      .catch(recoverReport);
    // Local delivery has already happened. Save its count before the next message resets it.
    const reached = this.#receiverCorrection;
    return confirmed.then((report) => {
      this.#reportUnconfirmed(message, report.missing.length);
      return (awaitsHandlers ? findFailure(report) : undefined) ?? receiptToCode(report, reached);
    }, toCode);
  }

  #reportUnconfirmed({ publisher, topic }: Message, count: number): void {
    for (let left = count; left > 0; left -= 1) {
      this.#deps.reports.add('unconfirmed', publisher, 'a node or a subscriber did not confirm its message', topic);
    }
  }

  /** Delivers a bus event to the local clients. */
  #onEvent(event: BusEvent): void {
    const now = this.#deps.clock.now();
    const id = event.headers['mqtt-id'];
    const ownMessage = this.#findOwnMessage(event);
    if (ownMessage !== undefined) {
      this.#route(ownMessage, id, now);
      return;
    }
    const topic = this.#findTopic(event);
    if (topic === undefined || findRecipient(topic, this.#deps.p2p) !== undefined) return;
    // The intake reports the refusal.
    if (!isTooLarge(event)) this.#route(eventToMessage(event, topic, now), id, now);
  }

  #route(message: Message, id: string | undefined, now: MonotonicMs): void {
    if (id !== undefined && this.#checkDuplicate(`${id} ${message.topic}`)) return;
    if (message.retain) this.#deps.onRetained(message);
    const reached = this.#router.route(message, now);
    if (message === this.#publishing) this.#receiverCorrection += reached - 1;
  }

  #onIntake(event: BusEvent): ClusterError | undefined {
    const { clock, reports, onProgramMessage } = this.#deps;
    const topic = this.#findTopic(event);
    if (topic === undefined) {
      reports.add('messagesRefused', '', 'the topic of a program is not an MQTT topic', event.topic);
    } else if (isTooLarge(event)) {
      const why = 'an object of an edge has too many bytes for JSON: publish the bytes themselves';
      reports.add('messagesRefused', '', why, event.topic);
      return new ClusterError('too-large', why);
    } else onProgramMessage(eventToMessage(event, topic, clock.now()));
    return undefined;
  }

  /** Returns the original message if this broker is publishing the event right now. */
  #findOwnMessage({ value, topic }: BusEvent): Message | undefined {
    const current = this.#publishing;
    return value === current?.payload && topic === this.#publishingBusTopic ? current : undefined;
  }

  #findTopic({ topic }: BusEvent): string | undefined {
    return this.#mqttTopicCache.get(topic) ?? this.#readTopic(topic);
  }

  #readTopic(busTopic: string): string | undefined {
    const topic = findMqttTopic(busTopic);
    // Reject percent escapes that would change the meaning. `%2F` decodes to a slash, so a program that may publish on
    // `/mqtt/a/*` could reach `a/b/c`. Other escapes can decode to wildcards, which no MQTT topic may contain.
    if (
      topic === undefined ||
      busTopic.includes('%2F') ||
      (busTopic.includes('%') && findTopicError(topic) !== undefined)
    ) {
      return undefined;
    }
    if (this.#mqttTopicCache.size >= topicsMax) this.#mqttTopicCache.clear();
    this.#mqttTopicCache.set(busTopic, topic);
    return topic;
  }

  #checkDuplicate(id: string): boolean {
    if (this.#seenIds.has(id)) return true;
    this.#seenIds.set(id, true);
    return false;
  }
}

/** A session with more filters than this is resumed and ended in time slices. */
export const unslicedFiltersMax = 200;
const sliceSteps = 10 * unslicedFiltersMax;

/** Estimated cost of a filter, in steps of a time slice. A long filter may have many levels. */
function stepsOf(filter: string): number {
  return 8 + filter.length / 16;
}

function* visitFilters<Item extends { readonly filter: string }>(
  items: readonly Item[],
  visit: (item: Item) => void,
  done: () => void,
): Sliced<void> {
  const isSliceUsedUp = countSteps(sliceSteps);
  for (const item of items) {
    visit(item);
    if (isSliceUsedUp(stepsOf(item.filter))) yield;
  }
  done();
}

/** The receivers that `hasNoSubscribers` does not count. */
const ignoredReceivers = { groups: [intakeGroup], subscriptions: [] };
const topicsMax = 10_000;
const idsMax = 20_000;

const defaultConfirmation: ConfirmOptions = { level: 'delivered', timeoutMs: 5000 };
const handledConfirmation: ConfirmOptions = { level: 'handled', timeoutMs: 30_000 };
/**
 * Confirmation of a will. The timeout is longer than the cluster needs to remove an unresponsive node. With a shorter
 * one, the client could reconnect to that node before the will gets there, and subscribers would see the will after the
 * client's new messages.
 */
const willConfirmation: ConfirmOptions = { level: 'delivered', timeoutMs: 20_000 };

/**
 * Maximum wait in `announceFilters`. It is short because many clients resume just after a node has died, and that node
 * cannot respond.
 */
const announceMsMax = 100;

function isTooLarge(event: BusEvent): boolean {
  return isFromOtherCluster(event) && hasTooManyBytes(event.value);
}

function throwRefusal(refusal: ClusterError | undefined): void {
  if (refusal !== undefined) throw refusal;
}

function receiptToCode({ local, nodes, groups }: Receipt, reached: number): number {
  return reached + local + nodes + groups > 0 ? codes.success : codes.noSubscribers;
}

/**
 * Maps a failed confirmation to a reason code, or returns `undefined` if nothing failed. A lost node, a timeout and a
 * full queue are transient, and give `busy`. A failed handler gives `payloadInvalid` if its error says that the failure
 * is permanent. Otherwise it gives `unspecified`, for which `Resends` may have the message resent.
 */
function findFailure({ missing, dropped }: ConfirmReport): number | undefined {
  if (dropped > 0 || missing.some(({ why }) => why !== 'handler-failed')) return codes.busy;
  if (missing.length === 0) return undefined;
  return missing.every(({ isFinal }) => isFinal) ? codes.payloadInvalid : codes.unspecified;
}

function toCode(error: unknown): number {
  const clusterError = ClusterError.from(error, 'internal');
  const { code } = clusterError;
  return code === 'overloaded' || code === 'unavailable' || code === 'stopped' ? codes.busy : toRefusal(clusterError);
}

function toRefusal({ code }: ClusterError): number {
  if (code === 'invalid-topic') return codes.topicInvalid;
  if (code === 'invalid-value') return codes.payloadInvalid;
  if (code === 'unauthorized') return codes.notAuthorized;
  return code === 'too-large' ? codes.quota : codes.unspecified;
}

/**
 * Whether a message may linger, that is, wait briefly to share a batch with others on its way to the sinks. An MQTT 5
 * request or response must not, because somebody is waiting for it and it may pass through a rule or a bridge.
 */
function mayLinger({ pace }: DurablePublisher, { publisher, properties }: Message): boolean {
  if ((properties?.responseTopic ?? properties?.correlationData) === undefined) {
    return pace?.mayLinger(publisher) === true;
  }
  pace?.hurry(publisher);
  return false;
}

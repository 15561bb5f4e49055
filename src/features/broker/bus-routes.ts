import { after, type Clock, type MonotonicMs } from '../../base/clock.js';
import { BoundedMap } from '../../base/collections/bounded-map.js';
import { ClusterError } from '../../base/errors.js';
import { countSteps, type Sliced, SliceQueue } from '../../base/time/slices.js';
import type { Message } from '../../io/mqtt/machine/message.js';
import { codes } from '../../io/mqtt/machine/reason-codes.js';
import { Router } from './machine/router.js';
import type { ClientSession, Subscription } from './machine/session.js';
import { findRecipient, findTopicFault } from '../../io/mqtt/machine/topic-filter.js';
import type {
  BusApi,
  BusEvent,
  BusSubscription,
  ConfirmOptions,
  ConfirmReport,
  PublishOptions,
  Receipt,
} from '../../cluster/bus/api.js';
import { awaitedHandler, type SinkOptions } from '../../cluster/bus/bypass.js';
import type { DurablePublisher, KeepOutcome } from '../../state/sinks/api.js';
import type { ClientReports } from './client-reports.js';
import type { Outcome } from './cluster/outcome.js';
import { eventToMessage, intakeGroup, messageToOptions, withMessageId, withPublisher } from './api/event-message.js';
import { Interest } from './interest.js';
import { type Taken, WaitingEvents, withoutQueue } from './waiting-events.js';
import { findBusTopic, findMqttTopic, mqttPatterns } from '../../io/mqtt/machine/topic-map.js';

/** What the routes need. */
export interface BusRoutesDeps {
  readonly bus: BusApi;
  readonly clock: Clock;
  readonly reports: ClientReports;
  readonly isAlone: () => boolean;
  readonly durablePublisher: DurablePublisher | undefined;
  readonly confirm: 'delivered' | 'handled';
  readonly p2p: boolean;
  readonly publisherHeader: boolean;
  /** The clients of this node get a new retained message. */
  readonly onRetained: (topic: string) => void;
  /** A subscription that is not shared has begun or ended. */
  readonly onFilter: (filter: string, change: 1 | -1) => void;
  /** A program has published a message. One broker of the cluster gets this call. */
  readonly onProgramMessage: (message: Message) => void;
}

/**
 * The way of messages between clients and the bus. A message of a client is published on the bus once, and comes back from there for the clients of this node:
 * so programs, other nodes and clients all see the same events.
 */
export class BusRoutes {
  /** Grows whenever a topic may have other clients on this node. */
  revision = 0;
  readonly #deps: BusRoutesDeps;
  readonly #router = new Router(() => void (this.revision += 1));
  readonly #interest: Interest;
  readonly #waiting: WaitingEvents;
  /** One queue adds and removes the filters of large sessions, so those of ended sessions cannot pile up. */
  readonly #slices: SliceQueue;
  #isStopped = false;
  /** The ids of the last messages of jobs. */
  readonly #ids = new BoundedMap<string, true>(idsMax);
  /** MQTT topics by bus topic. The router finds the same string again without hashing it. */
  readonly #topics = new Map<string, string>();
  #intake: BusSubscription | undefined;
  #intakePatterns: readonly string[] = ['/mqtt/**'];
  /** The message of a client that is being published now. Its event needs no conversion. */
  #current: Message | undefined;
  #currentTopic = '';
  /** Clients that got the current message, minus the subscriptions of the broker itself that got it. */
  #reached = 0;
  /** Messages that share a confirmation share their outcome too. */
  readonly #outcomes = new WeakMap<Promise<number>, Promise<number>>();

  constructor(deps: BusRoutesDeps) {
    this.#deps = deps;
    this.#slices = new SliceQueue(deps.clock);
    this.#waiting = new WaitingEvents(deps);
    this.#interest = new Interest(deps, (event) => this.#onEvent(event));
  }

  /** Begins to take the messages of programs. A node with a broker always chooses its own. */
  start(): void {
    // The bus logs each error of a handler, so only a publisher that waits gets a refusal as one.
    const awaited: SinkOptions = { [awaitedHandler]: (event) => this.#onIntake(event)?.then(throwRefusal) };
    this.#intake = this.#deps.bus.subscribe(this.#intakePatterns, (event) => this.#onIntake(event), {
      ...withoutQueue,
      ...awaited,
      id: intakeGroup,
      group: { name: intakeGroup, strategy: 'local-first' },
    });
  }

  /** Also takes the messages that programs publish for tenants from now on. */
  followTenants(): void {
    this.#intakePatterns = mqttPatterns;
    this.#intake?.update(mqttPatterns);
  }

  /** The reason code that `publish` would refuse the message with. */
  findRefusal(message: Message): number | undefined {
    if (findBusTopic(message.topic) === undefined) return codes.topicInvalid;
    return messageToOptions(message, this.#deps.clock.now()) === undefined ? codes.quota : undefined;
  }

  /** True for an ordinary topic without a sink, and without a subscriber on the bus or among the connected clients. */
  isUnheard(topic: string): boolean {
    const { bus, durablePublisher, p2p } = this.#deps;
    const busTopic = findBusTopic(topic);
    if (busTopic === undefined || findRecipient(topic, p2p) !== undefined) return false;
    if (durablePublisher?.isNeeded(busTopic) === true) return false;
    return (
      bus.forwarding?.audience.isEmpty(busTopic, intake, this.#interest.subscription) === true &&
      !this.#router.has(topic)
    );
  }

  /** Publishes a message. A message that may be published again has an id. The outcome of such a message waits for the other nodes also at QoS 0, so that nothing overtakes a will. `waitMs` is its time for sinks that are away; a will has none. */
  publish(message: Message, id: string | undefined, waitMs?: number): Outcome {
    const busTopic = findBusTopic(message.topic);
    const plain = messageToOptions(message, this.#deps.clock.now());
    if (busTopic === undefined) return codes.topicInvalid;
    if (plain === undefined) return codes.quota;
    const options = this.#deps.publisherHeader ? withPublisher(plain, message) : plain;
    this.#current = message;
    this.#currentTopic = busTopic;
    this.#reached = 0;
    try {
      const { durablePublisher, confirm } = this.#deps;
      if (durablePublisher !== undefined && this.#needsSinks(durablePublisher, message, busTopic)) {
        const own =
          id === undefined
            ? { lingers: mayLinger(durablePublisher, message), ...options }
            : { ...withMessageId(options, id, message.publisher), id };
        return this.#keep(
          message,
          durablePublisher.keep(busTopic, message.payload, { ...own, level: confirm, waitMs }),
        );
      }
      if (id === undefined) return this.#send(busTopic, message, options, message.qos > 0);
      const named = withMessageId(options, id, message.publisher);
      if (waitMs !== undefined) return this.#send(busTopic, message, named, true);
      return this.#sendAlone(busTopic, message, named, willConfirmation);
    } catch (error) {
      return toCode(error);
    } finally {
      this.#current = undefined;
    }
  }

  #needsSinks(sinks: DurablePublisher, { qos, publisher }: Message, busTopic: string): boolean {
    if (qos > 0) return this.#deps.confirm === 'handled' || sinks.isNeeded(busTopic);
    return sinks.pace?.holds(publisher) === true && sinks.isNeeded(busTopic);
  }

  /** What a client may read has changed. */
  forgetReaders(): void {
    this.#router.forget();
  }

  /** Gives a message to the clients of this node only. */
  publishHere(message: Message): void {
    this.#router.route(message, this.#deps.clock.now());
  }

  /** Adds or replaces a subscription that is not shared. Resolves when every node knows it; `undefined` if that is so already. */
  subscribe(session: ClientSession, subscription: Subscription, isNew: boolean): Promise<void> | undefined {
    this.#router.add(session, subscription);
    if (isNew) this.#deps.onFilter(subscription.filter, 1);
    if (isNew) this.#interest.add(subscription.filter);
    return this.#deps.isAlone() ? undefined : this.#interest.whenKnown();
  }

  /** Asks the other nodes for the messages of these filters. Calls `use` once: when they know them, after a short time, or when the returned function is called. */
  prepare(filters: readonly string[], use: () => void): (() => void) | undefined {
    const { clock, isAlone } = this.#deps;
    if (filters.length === 0 || isAlone()) {
      use();
      return undefined;
    }
    for (const filter of filters) this.#interest.add(filter);
    let isOver = false;
    const end = (): void => {
      if (isOver) return;
      isOver = true;
      cancelTimer();
      use();
      for (const filter of filters) this.#interest.delete(filter);
    };
    const cancelTimer = clock.setTimer(after(clock.now(), prepareMs), end);
    void Promise.resolve(this.#interest.whenKnown()).then(end);
    return end;
  }

  /** Like `prepare`, for a session with many filters. It calls `add` for some of them in each turn. An early end leaves out the rest. */
  resume<Item extends { readonly filter: string }>(
    items: readonly Item[],
    add: (item: Item) => void,
    use: () => void,
  ): () => void {
    let endWait: (() => void) | undefined;
    const drop = this.#slices.add(
      visitFilters(items, add, () => {
        // Each question to the other nodes is about all filters so far.
        endWait = this.prepare(
          items.slice(0, 1).map(({ filter }) => filter),
          use,
        );
      }),
    );
    return () => {
      drop();
      (endWait ?? use)();
    };
  }

  /** Ends all subscriptions of a session with many filters. It gets no more messages, and its filters are removed in the next turns. */
  unsubscribeAll(session: ClientSession): void {
    this.#slices.add(this.#forget(this.#router.retire(session)));
  }

  *#forget(filters: Iterable<string>): Sliced<void> {
    const isFull = countSteps(sliceSteps);
    for (const filter of filters) {
      if (this.#isStopped) return;
      this.#deps.onFilter(filter, -1);
      this.#interest.delete(filter);
      if (isFull(stepsOf(filter))) yield;
    }
  }

  unsubscribe(session: ClientSession, filter: string): void {
    this.#router.delete(session, filter);
    this.#deps.onFilter(filter, -1);
    this.#interest.delete(filter);
  }

  /** Resolves when the events that wait now have become messages; `undefined` if none waits. */
  whenTaken(): Promise<void> | undefined {
    return this.#waiting.whenTaken();
  }

  stop(): void {
    this.#isStopped = true;
    this.#waiting.stop();
    this.#interest.stop();
    this.#intake?.stop();
  }

  #send(busTopic: string, message: Message, options: PublishOptions, isConfirmed: boolean): Outcome {
    const { bus, confirm } = this.#deps;
    const sent =
      message.qos > 0 && confirm === 'handled'
        ? undefined
        : bus.forwarding?.publish(busTopic, message.payload, options, isConfirmed);
    if (sent === undefined) {
      return this.#sendAlone(busTopic, message, options, isConfirmed ? usualConfirmation : undefined);
    }
    if (sent.missing === undefined) return sent.reached + this.#reached > 0 ? codes.success : codes.noSubscribers;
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

  async #keep(message: Message, keeping: Promise<KeepOutcome>): Promise<number> {
    // Published already: the count is that of this node.
    const reached = this.#reached;
    const outcome = await keeping;
    if (outcome.kind !== 'kept') return outcome.kind === 'retry' ? codes.busy : toRefusal(outcome.error);
    this.#reportUnconfirmed(message, outcome.missing);
    return outcome.reached + reached > 0 ? codes.success : codes.noSubscribers;
  }

  /** The general way, with a confirmation of its own. */
  #sendAlone(busTopic: string, message: Message, options: PublishOptions, wanted: ConfirmOptions | undefined): Outcome {
    const { bus, isAlone } = this.#deps;
    const waits = message.qos > 0 && this.#deps.confirm === 'handled';
    if (wanted === undefined || (!waits && (isAlone() || bus.staysLocal?.(busTopic, options) === true))) {
      return judge(bus.publish(busTopic, message.payload, options), this.#reached);
    }
    const confirmed = bus.publishConfirmed(
      busTopic,
      message.payload,
      wanted === usualConfirmation && !waits ? options : { ...options, ...(waits ? handledConfirmation : wanted) },
    );
    // Published already: the count is that of this node.
    const reached = this.#reached;
    return confirmed.then((report) => {
      this.#reportUnconfirmed(message, report.missing.length);
      return (waits ? findFailure(report) : undefined) ?? judge(report, reached);
    }, toCode);
  }

  #reportUnconfirmed({ publisher, topic }: Message, count: number): void {
    for (let left = count; left > 0; left -= 1) {
      this.#deps.reports.add('unconfirmed', publisher, 'a node or a subscriber did not confirm its message', topic);
    }
  }

  #onEvent(event: BusEvent): Taken | undefined {
    const now = this.#deps.clock.now();
    const id = event.headers['mqtt-id'];
    const own = this.#findOwn(event);
    if (own !== undefined) {
      this.#route(own, id, now);
      return undefined;
    }
    const topic = this.#findTopic(event);
    if (topic === undefined || findRecipient(topic, this.#deps.p2p) !== undefined) return undefined;
    if (this.#waiting.mustWait(event)) return this.#routeLater(event, topic, id);
    this.#route(eventToMessage(event, topic, now), id, now);
    return undefined;
  }

  #routeLater(event: BusEvent, topic: string, id: string | undefined): Taken {
    return this.#waiting.add(event, topic, (message) => this.#route(message, id, this.#deps.clock.now()));
  }

  #route(message: Message, id: string | undefined, now: MonotonicMs): void {
    if (id !== undefined && this.#isRepeated(`${id} ${message.topic}`)) return;
    if (message.retain) this.#deps.onRetained(message.topic);
    const reached = this.#router.route(message, now);
    if (message === this.#current) this.#reached += reached - 1;
  }

  #onIntake(event: BusEvent): Taken | undefined {
    const { clock, reports, onProgramMessage } = this.#deps;
    const topic = this.#findTopic(event);
    if (topic === undefined) {
      reports.add('messagesRefused', '', 'the topic of a program is not an MQTT topic', event.topic);
    } else if (this.#waiting.mustWait(event)) return this.#waiting.add(event, topic, onProgramMessage);
    else onProgramMessage(eventToMessage(event, topic, clock.now()));
    return undefined;
  }

  /** The message, if this broker is publishing the event now. */
  #findOwn({ value, topic }: BusEvent): Message | undefined {
    const current = this.#current;
    return value === current?.payload && topic === this.#currentTopic ? current : undefined;
  }

  #findTopic({ topic }: BusEvent): string | undefined {
    return this.#topics.get(topic) ?? this.#readTopic(topic);
  }

  #readTopic(busTopic: string): string | undefined {
    const topic = findMqttTopic(busTopic);
    // Escapes in a bus topic can stand for wildcards, and for more levels than a right with `*` allows.
    if (
      topic === undefined ||
      busTopic.includes('%2F') ||
      (busTopic.includes('%') && findTopicFault(topic) !== undefined)
    ) {
      return undefined;
    }
    if (this.#topics.size >= topicsMax) this.#topics.clear();
    this.#topics.set(busTopic, topic);
    return topic;
  }

  #isRepeated(id: string): boolean {
    if (this.#ids.has(id)) return true;
    this.#ids.set(id, true);
    return false;
  }
}

/** A session with more filters is resumed and ended in slices. */
export const fewFiltersMax = 200;
const sliceSteps = 10 * fewFiltersMax;

/** A long filter may have many levels. */
function stepsOf(filter: string): number {
  return 8 + filter.length / 16;
}

function* visitFilters<Item extends { readonly filter: string }>(
  items: readonly Item[],
  visit: (item: Item) => void,
  done: () => void,
): Sliced<void> {
  const isFull = countSteps(sliceSteps);
  for (const item of items) {
    visit(item);
    if (isFull(stepsOf(item.filter))) yield;
  }
  done();
}

const intake = { groups: [intakeGroup], subscriptions: [] };
const topicsMax = 10_000;
const idsMax = 20_000;

const usualConfirmation: ConfirmOptions = {};
const handledConfirmation: ConfirmOptions = { level: 'handled', timeoutMs: 30_000 };
/** Longer than the others need to remove a silent node. While it is a member, it could get the next connection of the client before the will. */
const willConfirmation: ConfirmOptions = { timeoutMs: 20_000 };

/** Short, because many clients resume when a node has just died and cannot answer. */
const prepareMs = 100;

function throwRefusal(refusal: ClusterError | undefined): void {
  if (refusal !== undefined) throw refusal;
}

function judge({ local, nodes, groups }: Receipt, reached: number): number {
  return reached + local + nodes + groups > 0 ? codes.success : codes.noSubscribers;
}

/** A lost node, a deadline and a full queue pass. Of a handler that has failed only its error can say it, see `Resends`. */
function findFailure({ missing, dropped }: ConfirmReport): number | undefined {
  if (dropped > 0 || missing.some(({ why }) => why !== 'handler-failed')) return codes.busy;
  if (missing.length === 0) return undefined;
  return missing.every(({ isFinal }) => isFinal) ? codes.payloadInvalid : codes.unspecified;
}

function toCode(error: unknown): number {
  const fault = ClusterError.from(error, 'internal');
  const { code } = fault;
  return code === 'overloaded' || code === 'unavailable' || code === 'stopped' ? codes.busy : toRefusal(fault);
}

function toRefusal({ code }: ClusterError): number {
  if (code === 'invalid-topic') return codes.topicInvalid;
  if (code === 'invalid-value') return codes.payloadInvalid;
  if (code === 'unauthorized') return codes.notAuthorized;
  return code === 'too-large' ? codes.quota : codes.unspecified;
}

/** Somebody is waiting for a request or a response of MQTT 5, which may pass a rule or a bridge. */
function mayLinger({ pace }: DurablePublisher, { publisher, properties }: Message): boolean {
  if ((properties?.responseTopic ?? properties?.correlationData) === undefined) {
    return pace?.mayLinger(publisher) === true;
  }
  pace?.hurry(publisher);
  return false;
}

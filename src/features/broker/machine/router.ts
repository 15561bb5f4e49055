import { must } from '../../../base/assert.ts';
import type { MonotonicMs } from '../../../base/clock.ts';
import { SmallMap } from '../../../base/collections/small-map.ts';
import { Delivery, type DeliveryOptions } from './delivery.ts';
import { FilterTree } from '../../../io/mqtt/machine/filter-tree.ts';
import type { Message } from '../../../io/mqtt/machine/message.ts';
import type { Qos } from '../../../io/mqtt/machine/packets.ts';
import type { ClientSession, Subscription } from './session.ts';

/** A session with its subscriptions. */
interface Client {
  readonly session: ClientSession;
  readonly subscribers: SmallMap<string, Subscriber>;
  /** True once the session has ended, while its filters may still be in the tree. */
  isRetired: boolean;
  /**
   * The last search that found this client, and the client's index in the result of that search. With these two fields,
   * a search recognizes a client that matches a second time without building a `Map` of thousands of clients.
   */
  lastSearch: number;
  place: number;
}

interface Subscriber {
  readonly client: Client;
  readonly subscription: Subscription;
  /** When the client first subscribed to this filter, in whole milliseconds, which take less memory. */
  readonly addedAt: number;
}

/** Selects the subscriptions that were made after the time `after`, and no later than `until`. */
export interface Period {
  readonly after: number;
  readonly until: number;
}

/** One client that gets the messages of a topic, with all of its subscriptions that match. */
interface Target {
  readonly session: ClientSession;
  readonly subscriptions: readonly Subscription[];
  readonly qos: Qos;
  /**
   * True if a subscription may exclude the client's own messages: through the No Local option, or because a device does
   * not get its own messages back on a filter that ends in `/#`.
   */
  readonly hasNoLocal: boolean;
  /** Delivery options for messages without the retain flag. */
  readonly plain: DeliveryOptions;
  /**
   * Delivery options for messages with the retain flag. They preserve the flag if a subscription has Retain As
   * Published.
   */
  readonly retained: DeliveryOptions;
}

/**
 * Finds the MQTT clients on this node that subscribe to a topic, and delivers a message to them. A client with several
 * matching subscriptions gets it once, at their highest QoS. `BusRoutes` passes it the messages from the bus. Shared
 * subscriptions are routed elsewhere.
 */
export class Router {
  readonly #tree = new FilterTree<Subscriber>();
  readonly #clients = new Map<ClientSession, Client>();
  /**
   * Cache of the targets of recently used topics. Every change of a subscription or of a client's read permissions
   * clears it.
   */
  #cache = new Map<string, readonly Target[]>();
  #searches = 0;
  readonly #onChange: (() => void) | undefined;

  /** `onChange` is called whenever the subscribers of some topic may have changed. */
  constructor(onChange?: () => void) {
    this.#onChange = onChange;
  }

  /** Adds a subscription that is not shared, or replaces the one with the same filter. */
  add(session: ClientSession, subscription: Subscription, now: MonotonicMs): void {
    const addedAt = this.#clients.get(session)?.subscribers.get(subscription.filter)?.addedAt ?? Math.floor(now);
    this.delete(session, subscription.filter);
    const client = this.#clients.get(session) ?? createClient(session);
    const subscriber = { client, subscription, addedAt };
    client.subscribers.set(subscription.filter, subscriber);
    this.#clients.set(session, client);
    this.#tree.add(subscription.filter, subscriber);
    this.invalidateCache();
  }

  delete(session: ClientSession, filter: string): void {
    const subscribers = this.#clients.get(session)?.subscribers;
    const subscriber = subscribers?.get(filter);
    if (subscribers === undefined || subscriber === undefined) return;
    subscribers.delete(filter);
    if (subscribers.size === 0) this.#clients.delete(session);
    this.#tree.delete(filter, subscriber);
    this.invalidateCache();
  }

  /**
   * Stops routing to a session immediately. Each step of the returned iterator then removes one of its filters from the
   * tree.
   */
  retire(session: ClientSession): Iterable<string> {
    const client = this.#clients.get(session);
    if (client !== undefined) client.isRetired = true;
    this.#clients.delete(session);
    this.invalidateCache();
    return this.#remove(client?.subscribers.values() ?? []);
  }

  *#remove(subscribers: Iterable<Subscriber>): Generator<string> {
    for (const subscriber of subscribers) {
      const { filter } = subscriber.subscription;
      this.#tree.delete(filter, subscriber);
      yield filter;
    }
  }

  /** Delivers a message to every client that is subscribed to its topic. Returns the number of these clients. */
  route(message: Message, now: MonotonicMs): number {
    const targets = this.#cache.get(message.topic) ?? this.#find(message.topic);
    deliverToAll(targets, message, now);
    return targets.length;
  }

  /** True if `route` would find a client. */
  has(topic: string): boolean {
    return (this.#cache.get(topic) ?? this.#find(topic)).length > 0;
  }

  /** Like `route`, for the subscriptions of a period. Returns the sessions that had no capacity for the message. */
  routeLate(period: Period, message: Message, now: MonotonicMs): ClientSession[] {
    const targets = this.#match(message.topic, period);
    const busySessions = targets.map(({ session }) => session).filter(({ isReady }) => !isReady);
    deliverToAll(targets, message, now);
    return busySessions;
  }

  /** True if `routeLate` would find a client. */
  hasFrom(period: Period, topic: string): boolean {
    return period.after < period.until && this.#match(topic, period).length > 0;
  }

  #find(topic: string): readonly Target[] {
    const targets = this.#match(topic, undefined);
    if (this.#cache.size >= cachedTopicsMax) this.#cache.clear();
    this.#cache.set(topic, targets);
    return targets;
  }

  #match(topic: string, period: Period | undefined): readonly Target[] {
    const search = (this.#searches += 1);
    const targets: Target[] = [];
    /** All matching subscriptions of the clients that have more than one, by index in `targets`. */
    const multipleMatches = new Map<number, Subscription[]>();
    this.#tree.match(topic, (subscribers) => {
      for (const { client, subscription, addedAt } of subscribers) {
        if (period !== undefined && (addedAt <= period.after || addedAt > period.until)) continue;
        if (client.isRetired || subscription.mayRead?.(topic) === false) continue;
        if (client.lastSearch === search) {
          const all =
            multipleMatches.get(client.place) ?? must(targets[client.place], 'a found client').subscriptions.slice();
          all.push(subscription);
          multipleMatches.set(client.place, all);
          continue;
        }
        client.lastSearch = search;
        client.place = targets.length;
        targets.push(toTarget(client.session, [subscription]));
      }
    });
    for (const [targetIndex, all] of multipleMatches) {
      targets[targetIndex] = toTarget(must(targets[targetIndex], 'a found client').session, all);
    }
    return targets;
  }

  /** Clears the cache. MUST be called when the `mayRead` of a subscription may return other results. */
  invalidateCache(): void {
    this.#onChange?.();
    if (this.#cache.size > 0) this.#cache = new Map();
  }
}

/** Maximum number of topics in the cache. */
const cachedTopicsMax = 10_000;

/** The delivery options of most subscriptions, as one shared object. */
const defaultOptions: DeliveryOptions = { retain: false, subscriptionIds: undefined, shared: undefined };

function createClient(session: ClientSession): Client {
  return { session, subscribers: new SmallMap(), isRetired: false, lastSearch: 0, place: 0 };
}

function toTarget(session: ClientSession, subscriptions: readonly Subscription[]): Target {
  let ids: number[] | undefined;
  let keepsRetainFlag = false;
  let hasNoLocal = false;
  for (const { id, retainAsPublished, noLocal, mayRead, filter } of subscriptions) {
    if (id !== undefined) (ids ??= []).push(id);
    keepsRetainFlag ||= retainAsPublished;
    hasNoLocal ||= noLocal || (mayRead !== undefined && filter.endsWith('/#'));
  }
  const options =
    ids === undefined
      ? defaultOptions
      : { retain: false, subscriptionIds: ids.toSorted((a, b) => a - b), shared: undefined };
  return {
    session,
    subscriptions,
    qos: highestQos(subscriptions),
    hasNoLocal,
    plain: options,
    retained: keepsRetainFlag ? { ...options, retain: true } : options,
  };
}

/** The highest QoS of these subscriptions. */
export function highestQos(subscriptions: readonly Subscription[]): Qos {
  let highest: Qos = 0;
  for (const { qos } of subscriptions) if (qos > highest) highest = qos;
  return highest;
}

function deliverToAll(targets: readonly Target[], message: Message, now: MonotonicMs): void {
  // With several receivers, the message caches its encoded packets in `templates`, so that it is encoded only once.
  if (targets.length > 1) message.templates ??= [];
  let sharedDelivery: Delivery | undefined;
  for (const target of targets) {
    const { session } = target;
    if (target.hasNoLocal && session.clientId === message.publisher) {
      const allowed = target.subscriptions.filter(
        (subscription) => !subscription.noLocal && subscription.mayRead?.(message.topic, message.publisher) !== false,
      );
      if (allowed.length > 0) deliver(toTarget(session, allowed), message, now);
    } else if (target.plain === defaultOptions && (message.qos === 0 || target.qos === 0) && !message.retain) {
      // A delivery at QoS 0 has no state, so all clients can share one object.
      sharedDelivery ??= new Delivery(message, 0, defaultOptions);
      session.deliver(sharedDelivery, now);
    } else deliver(target, message, now);
  }
}

function deliver({ session, qos, plain, retained }: Target, message: Message, now: MonotonicMs): void {
  const options = message.retain ? retained : plain;
  session.deliver(new Delivery(message, lesserQos(qos, message.qos), options), now);
}

/** The QoS of a delivery: the lower of the granted and the published QoS (3.8.4). */
export function lesserQos(granted: Qos, published: Qos): Qos {
  return granted < published ? granted : published;
}

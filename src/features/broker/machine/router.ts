import type { MonotonicMs } from '../../../core/clock.js';
import { Delivery, type DeliveryWishes } from './delivery.js';
import { FilterTree } from '../../../io/mqtt/machine/filter-tree.js';
import type { Message } from '../../../io/mqtt/machine/message.js';
import type { Qos } from '../../../io/mqtt/machine/packets.js';
import type { ClientSession, Subscription } from './session.js';

interface Subscriber {
  readonly session: ClientSession;
  readonly subscription: Subscription;
}

/** One client that gets the messages of a topic, with all of its subscriptions that match. */
interface Target {
  readonly session: ClientSession;
  readonly subscriptions: readonly Subscription[];
  readonly qos: Qos;
  /** It may not want its own messages. */
  readonly hasNoLocal: boolean;
  readonly plain: DeliveryWishes;
  /** For messages with the retain flag, when a subscription asks to see it. */
  readonly retained: DeliveryWishes;
}

/** Finds the clients of a topic and gives them the message. A client with several matching subscriptions gets it once, at their best quality of service. */
export class Router {
  readonly #tree = new FilterTree<Subscriber>();
  readonly #subscribers = new Map<ClientSession, Map<string, Subscriber>>();
  /** The clients of topics that were used lately. Every change of a subscription clears it. */
  #known = new Map<string, readonly Target[]>();

  /** Adds a subscription that is not shared, or replaces the one with the same filter. */
  add(session: ClientSession, subscription: Subscription): void {
    this.delete(session, subscription.filter);
    const subscriber = { session, subscription };
    const own = this.#subscribers.get(session) ?? new Map<string, Subscriber>();
    own.set(subscription.filter, subscriber);
    this.#subscribers.set(session, own);
    this.#tree.add(subscription.filter, subscriber);
    this.#forget();
  }

  delete(session: ClientSession, filter: string): void {
    const own = this.#subscribers.get(session);
    const subscriber = own?.get(filter);
    if (own === undefined || subscriber === undefined) return;
    own.delete(filter);
    if (own.size === 0) this.#subscribers.delete(session);
    this.#tree.delete(filter, subscriber);
    this.#forget();
  }

  /** From now on a session gets no messages. Each step of the result removes one of its filters from the tree. */
  retire(session: ClientSession): Iterable<string> {
    const own = this.#subscribers.get(session);
    this.#subscribers.delete(session);
    this.#forget();
    return this.#remove(own ?? []);
  }

  *#remove(subscribers: Iterable<readonly [string, Subscriber]>): Generator<string> {
    for (const [filter, subscriber] of subscribers) {
      this.#tree.delete(filter, subscriber);
      yield filter;
    }
  }

  /** Gives a message to every client that subscribed to its topic. Returns how many there are. */
  route(message: Message, now: MonotonicMs): number {
    const targets = this.#known.get(message.topic) ?? this.#find(message.topic);
    if (targets.length > 1) message.templates ??= [];
    let shared: Delivery | undefined;
    for (const target of targets) {
      const { session } = target;
      if (target.hasNoLocal && session.clientId === message.publisher) {
        const rest = target.subscriptions.filter(
          (one) => !one.noLocal && one.mayRead?.(message.topic, message.publisher) !== false,
        );
        if (rest.length > 0) deliver(toTarget(session, rest), message, now);
      } else if (target.plain === plainWishes && (message.qos === 0 || target.qos === 0) && !message.retain) {
        // At QoS 0 nothing is remembered, so that all clients can share one object.
        shared ??= new Delivery(message, 0, plainWishes);
        session.deliver(shared, now);
      } else deliver(target, message, now);
    }
    return targets.length;
  }

  #find(topic: string): readonly Target[] {
    const found = new Map<ClientSession, Subscription[]>();
    this.#tree.match(topic, (subscribers) => {
      for (const { session, subscription } of subscribers) {
        if (!this.#subscribers.has(session) || subscription.mayRead?.(topic) === false) continue;
        const known = found.get(session);
        if (known === undefined) found.set(session, [subscription]);
        else known.push(subscription);
      }
    });
    const targets = Array.from(found, ([session, subscriptions]) => toTarget(session, subscriptions));
    if (this.#known.size >= knownTopicsMax) this.#known.clear();
    this.#known.set(topic, targets);
    return targets;
  }

  #forget(): void {
    if (this.#known.size > 0) this.#known = new Map();
  }
}

/** Topics whose clients are remembered. */
const knownTopicsMax = 10_000;

/** What most subscriptions wish. */
const plainWishes: DeliveryWishes = { retain: false, subscriptionIds: undefined, shared: undefined };

function toTarget(session: ClientSession, subscriptions: readonly Subscription[]): Target {
  const ids = subscriptions.flatMap(({ id }) => (id === undefined ? [] : [id]));
  const wishes =
    ids.length === 0
      ? plainWishes
      : { retain: false, subscriptionIds: ids.toSorted((a, b) => a - b), shared: undefined };
  const seesRetain = subscriptions.some((one) => one.retainAsPublished);
  return {
    session,
    subscriptions,
    qos: bestQos(subscriptions),
    hasNoLocal: subscriptions.some((one) => one.noLocal || (one.mayRead !== undefined && one.filter.endsWith('/#'))),
    plain: wishes,
    retained: seesRetain ? { ...wishes, retain: true } : wishes,
  };
}

/** The highest quality of service of these subscriptions. */
export function bestQos(subscriptions: readonly Subscription[]): Qos {
  let best: Qos = 0;
  for (const { qos } of subscriptions) if (qos > best) best = qos;
  return best;
}

function deliver({ session, qos, plain, retained }: Target, message: Message, now: MonotonicMs): void {
  const wishes = message.retain ? retained : plain;
  session.deliver(new Delivery(message, lesserQos(qos, message.qos), wishes), now);
}

/** The quality of service of a delivery: the lesser of what the subscriber was granted and what the publisher chose (3.8.4). */
export function lesserQos(granted: Qos, published: Qos): Qos {
  return granted < published ? granted : published;
}

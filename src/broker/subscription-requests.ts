import { Delivery } from '../protocol/mqtt/delivery.js';
import type { Message } from '../protocol/mqtt/message.js';
import type { SubscribeFilter, SubscribePacket, UnsubscribePacket } from '../protocol/mqtt/packets.js';
import { codes } from '../protocol/mqtt/reason-codes.js';
import { lesserQos } from '../protocol/mqtt/router.js';
import type { Subscription } from '../protocol/mqtt/session.js';
import { parseFilter } from '../protocol/mqtt/topic-filter.js';
import { writeSuback, writeUnsuback } from '../protocol/mqtt/write-packet.js';
import { withReason } from './client-terms.js';
import type { ClientPartDeps } from './incoming-messages.js';

/** Retained messages that a new subscription still has to get. */
interface RetainedRest {
  readonly subscription: Subscription;
  readonly messages: Iterator<Message>;
}

/** Carries out SUBSCRIBE and UNSUBSCRIBE of one client, and sends it the retained messages in pieces. */
export class SubscriptionRequests {
  readonly #deps: ClientPartDeps & { readonly isOpen: () => boolean };
  readonly #rests: RetainedRest[] = [];
  #isPlanned = false;

  constructor(deps: ClientPartDeps & { readonly isOpen: () => boolean }) {
    this.#deps = deps;
  }

  subscribe({ packetId, filters, properties }: SubscribePacket): 'more' | 'stop' {
    const { terms, violate, send, context } = this.#deps;
    const waits: Promise<void>[] = [];
    const news: { readonly subscription: Subscription; readonly wanted: SubscribeFilter; readonly isNew: boolean }[] =
      [];
    const granted: number[] = [];
    for (const wanted of filters) {
      const subscription = this.#toSubscription(wanted, properties.subscriptionIds?.[0]);
      if (subscription === 'protocol-error') {
        return violate(codes.protocolError, 'No Local is not allowed for a shared subscription');
      }
      if (typeof subscription === 'number') {
        granted.push(subscription);
        continue;
      }
      const isNew = !this.#deps.session.subscriptions.has(subscription.text);
      const wait = context.subscribe(this.#deps.session, subscription);
      if (wait !== undefined) waits.push(wait);
      news.push({ subscription, wanted, isNew });
      granted.push(subscription.qos);
    }
    const finish = (): void => {
      if (!this.#deps.isOpen()) return;
      send(withReason(terms, granted, (reason) => writeSuback(terms.level, packetId, granted, reason)));
      for (const one of news) this.#sendRetained(one.subscription, one.wanted.retainHandling, one.isNew);
    };
    if (waits.length === 0) finish();
    else void Promise.all(waits).then(finish);
    return 'more';
  }

  unsubscribe({ packetId, filters }: UnsubscribePacket): 'more' {
    const { context, session, send, terms } = this.#deps;
    const answers = filters.map((text) => (context.unsubscribe(session, text) ? 0 : codes.noSubscription));
    send(writeUnsuback(terms.level, packetId, answers));
    return 'more';
  }

  /** Goes on with retained messages when the client can take more. */
  proceed(): void {
    if (this.#rests.length > 0 && !this.#isPlanned) this.#sendSome();
  }

  /** The connection has ended. What a kept session has not got yet goes to its queue, as far as it has room. */
  end(): void {
    const { session, context } = this.#deps;
    if (session.expiryMs === 0) this.#rests.length = 0;
    for (const { subscription, messages } of this.#rests) {
      if (subscription.qos === 0) continue;
      while (session.queuedCount < context.limits.queueMax / 2) {
        const next = messages.next();
        if (next.done === true) break;
        if (next.value.qos > 0) this.#deliver(subscription, next.value);
      }
    }
    this.#rests.length = 0;
  }

  /** A subscription, or the reason code of a refusal. */
  #toSubscription(wanted: SubscribeFilter, id: number | undefined): Subscription | number | 'protocol-error' {
    const { session, context, rights } = this.#deps;
    const parsed = parseFilter(wanted.filter);
    if (parsed === undefined) return codes.filterInvalid;
    const { filter, group } = parsed;
    if (group !== undefined && wanted.noLocal) return 'protocol-error';
    if (rights.maySubscribe?.(filter) === false) {
      const fields = { clientId: session.clientId, filter: filter.slice(0, 200) };
      context.log.warn('an MQTT client may not subscribe to a filter', fields);
      return codes.notAuthorized;
    }
    const isKnown = session.subscriptions.has(wanted.filter);
    if (!isKnown && session.subscriptions.size >= context.limits.subscriptionsMax) return codes.quota;
    const { qos, noLocal, retainAsPublished } = wanted;
    return { text: wanted.filter, filter, group, qos, noLocal, retainAsPublished, id, mayRead: rights.mayRead };
  }

  #sendRetained(subscription: Subscription, handling: 0 | 1 | 2, isNew: boolean): void {
    // A shared subscription gets no retained messages (4.8.2).
    if (subscription.group !== undefined || handling === 2 || (handling === 1 && !isNew)) return;
    const { context } = this.#deps;
    const messages = context.findRetained(subscription.filter, context.clock.now());
    this.#rests.push({ subscription, messages });
    if (!this.#isPlanned) this.#sendSome();
  }

  /** Sends some messages, and the next ones after the other work of this turn. */
  #sendSome(): void {
    const { session, context, isOpen } = this.#deps;
    this.#isPlanned = false;
    for (let count = 0; isOpen() && count < pieceMax; count += 1) {
      const [first] = this.#rests;
      // An acknowledgement or a drained connection continues.
      if (first === undefined || !session.isReady) return;
      const next = first.messages.next();
      if (next.done === true) this.#rests.shift();
      else this.#deliver(first.subscription, next.value);
    }
    if (!isOpen()) return;
    this.#isPlanned = true;
    context.clock.afterTurn(() => this.#sendSome());
  }

  #deliver({ qos, id, mayRead }: Subscription, message: Message): void {
    const { session, context } = this.#deps;
    if (mayRead?.(message.topic) === false) return;
    const wishes = { retain: true, subscriptionIds: id === undefined ? undefined : [id], shared: undefined };
    session.deliver(new Delivery(message, lesserQos(qos, message.qos), wishes), context.clock.now());
  }
}

/** Retained messages that a client gets in one turn of the event loop. */
const pieceMax = 200;

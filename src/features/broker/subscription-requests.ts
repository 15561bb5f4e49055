import type { SubscribeFilter, SubscribePacket, UnsubscribePacket } from '../../io/mqtt/machine/packets.ts';
import { codes } from '../../io/mqtt/machine/reason-codes.ts';
import { findReasonString } from '../../io/mqtt/machine/reason-strings.ts';
import { lesserQos } from './machine/router.ts';
import type { Subscription } from './machine/session.ts';
import { parseFilter } from '../../io/mqtt/machine/topic-filter.ts';
import { writeSuback, writeUnsuback } from '../../io/mqtt/machine/write-packet.ts';
import { withReason } from './client-terms.ts';
import type { ClientPartDeps } from './incoming-messages.ts';
import { RetainedSender } from './retained-sender.ts';
import type { Clock } from '../../base/clock.ts';
import { perClock } from '../../base/time/per-clock.ts';
import { SliceQueue } from '../../base/time/slices.ts';
import { sleep } from '../../base/time/waiting.ts';

/** A SUBSCRIBE in progress, with the results of the filters that are processed so far. */
interface PendingSubscribe {
  readonly packet: SubscribePacket;
  /** True if the steps that involve all brokers may wait for a batch. */
  readonly mayWait: boolean;
  /** The SUBACK code of each processed filter: its granted QoS, or the reason code of its refusal. */
  readonly subackCodes: number[];
  /** The granted filters, whose retained messages are sent after the SUBACK. `isNew` is false for a repeated one. */
  readonly added: {
    readonly subscription: Subscription;
    readonly requested: SubscribeFilter;
    readonly isNew: boolean;
  }[];
}

/** Filters per chunk. A filter with 30 levels takes about 0.1 ms. */
const chunkFiltersMax = 200;
/** Filters per chunk in the part of a SUBSCRIBE that is over the limit. They are only refused, which is cheap. */
const chunkRefusalsMax = 10_000;
/** Filters per chunk while the reason codes of an UNSUBSCRIBE are looked up. */
const chunkLookupsMax = 5000;
/**
 * Limit for the `subscribed` events that a long SUBSCRIBE holds back until its SUBACK. If the client disconnects, all
 * of them are published in one step, which must not block the event loop. Above the limit, events are therefore
 * published early, for filters that are already in effect.
 */
const unannouncedMax = 2000;

const findChunkQueue = perClock((clock) => new SliceQueue(clock));

/** Waits until the next chunk may run. All clients of a node share one chunk per turn of the event loop. */
async function awaitChunk(clock: Clock): Promise<void> {
  await sleep(clock, 1);
  await findChunkQueue(clock).awaitTurn();
}

/** Maximum number of filters that are processed in one SUBSCRIBE, including duplicates. */
export function findPacketFiltersMax({ subscriptionsMax }: { readonly subscriptionsMax: number }): number {
  return Math.max(subscriptionsMax, 1000);
}

/** The reason code of a refused filter, or `foreign` for a shared subscription that belongs to another user. */
type Refusal = number | 'foreign';

const sharedUnsupported = 0x9e;
const deviceRefusals = {
  'not-authorized': codes.notAuthorized,
  'filter-invalid': codes.filterInvalid,
  overloaded: codes.quota,
};

function toSubackCode(refusal: Refusal): number {
  return refusal === 'foreign' ? codes.notAuthorized : refusal;
}

function findRefusalReason(code: Refusal): string {
  if (code === 'foreign') {
    return 'this shared subscription belongs to another user; to share it, list its group for both users in sharedGroups';
  }
  if (code === codes.quota) {
    return 'it is at subscriptionsMax or the quota filtersMax, or the heap of the node is short';
  }
  return findReasonString(code) ?? `0x${code.toString(16)}`;
}

/**
 * Handles SUBSCRIBE and UNSUBSCRIBE for one client of the broker, and starts the delivery of retained messages. A
 * request with many filters is processed in chunks, so that it does not block the event loop.
 *
 * This class validates filters and sends the responses. The subscriptions themselves are changed through `entry`, the
 * broker's `SessionEntry` for the client's session. The response waits until that change is in effect in the cluster. A
 * new subscription is then _announced_ with a `subscribed` event on the bus.
 *
 * `subscribe` and `unsubscribe` tell the connection how to go on: `more` to read the next packet, `wait` to pause
 * reading until `client.proceed()` is called, or `stop` if the client was disconnected.
 */
export class SubscriptionRequests {
  /** True while a request has no response yet, so the next packet must wait. */
  isWaiting = false;
  readonly #deps: ClientPartDeps;
  /** Set only while retained messages are being read or sent, because most devices subscribe once and stay for days. */
  #retained: RetainedSender | undefined;
  #hasSubscribed = false;

  constructor(deps: ClientPartDeps) {
    this.#deps = deps;
  }

  subscribe(packet: SubscribePacket): 'more' | 'wait' | 'stop' {
    const isLong = packet.filters.length > chunkFiltersMax;
    // Only the first request of a connection waits for batches, because the waits of a series would add up.
    const request: PendingSubscribe = { packet, mayWait: !isLong && !this.#hasSubscribed, subackCodes: [], added: [] };
    this.#hasSubscribed = true;
    if (isLong) {
      void this.#subscribeInChunks(request);
      return 'wait';
    }
    const batch = request.mayWait ? this.#deps.sessionEntry.joinBatch() : undefined;
    const waits = batch === undefined ? this.#subscribeChunk(request) : [this.#subscribeAfter(batch, request)];
    return waits === 'stop' ? waits : this.#finish(waits, () => this.#sendSuback(request));
  }

  async #subscribeAfter(batch: Promise<void>, request: PendingSubscribe): Promise<void> {
    await batch;
    const waits = this.#deps.client.isOpen() ? this.#subscribeChunk(request) : 'stop';
    if (waits !== 'stop') await Promise.all(waits);
  }

  /**
   * Processes a long SUBSCRIBE. It yields to other clients between chunks, and also before the first, because decoding
   * the packet took long too.
   */
  async #subscribeInChunks(request: PendingSubscribe): Promise<void> {
    const { context, sessionEntry: entry } = this.#deps;
    const { clock } = context;
    this.isWaiting = true;
    let waits: readonly Promise<unknown>[] | 'stop' = [];
    while (request.subackCodes.length < request.packet.filters.length) {
      await Promise.all(waits);
      await awaitChunk(clock);
      if (entry.unannouncedCount > unannouncedMax) entry.publishSubscribedEvents(chunkFiltersMax);
      waits = this.#deps.client.isOpen() ? this.#subscribeChunk(request) : 'stop';
      if (waits === 'stop') return;
    }
    await Promise.all(waits);
    if (this.#deps.client.isOpen()) this.#sendSuback(request);
    while (entry.unannouncedCount > 0 && this.#deps.client.isOpen()) {
      await awaitChunk(clock);
      entry.publishSubscribedEvents(chunkFiltersMax);
    }
    this.isWaiting = false;
    if (this.#deps.client.isOpen()) this.#deps.client.proceed();
  }

  /** Processes the next chunk of filters. Returns the promises that SUBACK must wait for. */
  #subscribeChunk({
    packet: { filters, properties },
    mayWait,
    subackCodes: granted,
    added,
  }: PendingSubscribe): readonly Promise<unknown>[] | 'stop' {
    const { sessionEntry: entry, context, session, client } = this.#deps;
    const waits: Promise<unknown>[] = [];
    const filtersMax = findPacketFiltersMax(context.limits);
    const from = granted.length;
    // Filters beyond `filtersMax` are only refused, so their chunks can be much larger.
    const end = from < filtersMax ? Math.min(from + chunkFiltersMax, filtersMax) : from + chunkRefusalsMax;
    // The filters of a persistent session (`isStored`) count towards the quota only after the node that stores the
    // session has received them. Count the new ones here, so that a single chunk cannot exceed the quota.
    let uncountedFilters = 0;
    for (const requested of filters.slice(from, end)) {
      const subscription =
        granted.length < filtersMax
          ? this.#toSubscription(requested, properties.subscriptionIds?.[0], uncountedFilters)
          : codes.quota;
      if (subscription === 'protocol-error') {
        return client.violate(codes.protocolError, 'No Local is not allowed for a shared subscription');
      }
      if (typeof subscription !== 'object') {
        context.reports.add('filtersRefused', session.clientId, findRefusalReason(subscription), requested.filter);
        granted.push(toSubackCode(subscription));
        // The client repeats a shared subscription for which it has lost the permission. Remove the old subscription,
        // or the client would still be chosen for messages that the other members of the group should get.
        const isMember = session.subscriptions.get(requested.filter)?.group !== undefined;
        if (isMember && subscription === codes.notAuthorized) waits.push(...this.#removeFilters([requested.filter]));
        continue;
      }
      const isNew = !session.subscriptions.has(subscription.text);
      if (isNew && entry.isStored) uncountedFilters += 1;
      const wait = entry.subscribe(subscription, mayWait);
      if (wait !== undefined) waits.push(wait);
      added.push({ subscription, requested, isNew });
      granted.push(subscription.qos);
      this.#notifyDevice(subscription);
    }
    return waits;
  }

  #notifyDevice({ text, qos }: Subscription): void {
    const { context, device } = this.#deps;
    if (context.devices?.exclusive === undefined) device?.onSubscribe(text, qos);
  }

  /** At an MQTT gateway, a filter gets only what the device gateway sends. So that decides whether it is granted. */
  #askDevice(subscription: Subscription): Subscription | Refusal {
    const { context, device } = this.#deps;
    if (context.devices?.exclusive === undefined) return subscription;
    if (subscription.group !== undefined) return sharedUnsupported;
    const outcome = device?.onSubscribe(subscription.text, subscription.qos) ?? 'not-authorized';
    // Commands are sent with QoS 1 at most.
    return outcome === 'granted' ? { ...subscription, qos: lesserQos(subscription.qos, 1) } : deviceRefusals[outcome];
  }

  #sendSuback({ packet: { packetId }, mayWait, subackCodes: granted, added }: PendingSubscribe): void {
    // `terms` is what was negotiated at CONNECT, such as the protocol level.
    const { terms, sessionEntry: entry, client } = this.#deps;
    client.send(withReason(terms, granted, (reason) => writeSuback(terms.level, packetId, granted, reason)));
    for (const addition of added) {
      this.#sendRetained(addition.subscription, addition.requested.retainHandling, addition.isNew, mayWait);
    }
    entry.publishSubscribedEvents(chunkFiltersMax);
  }

  unsubscribe({ packetId, filters }: UnsubscribePacket): 'more' | 'wait' {
    const { terms, client } = this.#deps;
    const isLong = filters.length > chunkFiltersMax;
    const reasonCodes = isLong ? [] : this.#findUnsubackCodes(filters);
    const respond = (): void => client.send(writeUnsuback(terms.level, packetId, reasonCodes));
    return this.#finish(
      isLong ? [this.#unsubscribeInChunks(filters, reasonCodes)] : this.#removeFilters(filters),
      respond,
    );
  }

  #findUnsubackCodes(filters: readonly string[]): number[] {
    const { subscriptions } = this.#deps.session;
    return filters.map((text) => (subscriptions.has(text) ? 0 : codes.noSubscription));
  }

  /**
   * Processes a long UNSUBSCRIBE in chunks. All reason codes are computed first, because a filter can occur twice. It
   * yields before that too, because decoding the packet took long.
   */
  async #unsubscribeInChunks(filters: readonly string[], reasonCodes: number[]): Promise<void> {
    const { context, client } = this.#deps;
    while (reasonCodes.length < filters.length && client.isOpen()) {
      await awaitChunk(context.clock);
      reasonCodes.push(
        ...this.#findUnsubackCodes(filters.slice(reasonCodes.length, reasonCodes.length + chunkLookupsMax)),
      );
    }
    for (let start = 0; start < filters.length && client.isOpen(); start += chunkFiltersMax) {
      await awaitChunk(context.clock);
      if (client.isOpen()) await Promise.all(this.#removeFilters(filters.slice(start, start + chunkFiltersMax)));
    }
  }

  /** Removes subscriptions. Returns the promises that the response must wait for. */
  #removeFilters(filters: readonly string[]): readonly Promise<unknown>[] {
    const { sessionEntry: entry, device } = this.#deps;
    for (const text of filters) {
      this.#retained?.delete(text);
      device?.onUnsubscribe(text);
    }
    return filters.map((text) => entry.unsubscribe(text)).filter((wait) => wait !== undefined);
  }

  /** Resumes sending retained messages when the client has capacity. */
  proceed(): void {
    this.#retained?.proceed();
  }

  /** Called when the connection has ended. */
  end(): void {
    this.#retained?.end();
  }

  /**
   * Responds once `waits` have resolved. Reading pauses until then, so that the client's next message already matches
   * its new subscription.
   */
  #finish(waits: readonly Promise<unknown>[], respond: () => void): 'more' | 'wait' {
    if (waits.length === 0) respond();
    else void this.#finishLater(waits, respond);
    return waits.length === 0 ? 'more' : 'wait';
  }

  async #finishLater(waits: readonly Promise<unknown>[], respond: () => void): Promise<void> {
    this.isWaiting = true;
    await Promise.all(waits);
    this.isWaiting = false;
    if (!this.#deps.client.isOpen()) return;
    respond();
    this.#deps.client.proceed();
  }

  /**
   * Validates and authorizes a filter. Returns its subscription, or why it is refused. `id` is the
   * Subscription Identifier, and `uncounted` is the number of earlier filters in this chunk that the quota does not
   * include yet.
   */
  #toSubscription(
    requested: SubscribeFilter,
    id: number | undefined,
    uncounted: number,
  ): Subscription | Refusal | 'protocol-error' {
    const { session, context, principal, mayRead } = this.#deps;
    const parsed = parseFilter(requested.filter);
    if (parsed === undefined) return codes.filterInvalid;
    const { filter, group } = parsed;
    if (group !== undefined && requested.noLocal) return 'protocol-error';
    if (!context.gate.mayJoin(this.#deps.user, group) || !principal.allows('mqtt-subscribe', { filter, group })) {
      return codes.notAuthorized;
    }
    // A member stays one, also beside members of other users, so that their stored sessions keep working.
    const isSubscribed = session.subscriptions.has(requested.filter);
    const refusal = isSubscribed ? undefined : this.#findNewRefusal(requested.filter, group, uncounted);
    if (refusal !== undefined) return refusal;
    // The client can be another MQTT broker that connects as a bridge. It must not get its own messages back, which
    // would loop, and it needs the retain flag to pass messages on as retained.
    const { qos, noLocal, retainAsPublished } =
      this.#deps.terms.isBridge && group === undefined
        ? { ...requested, noLocal: true, retainAsPublished: true }
        : requested;
    const granted = lesserQos(qos, context.limits.qosMax);
    const text = requested.filter;
    return this.#askDevice({ text, filter, group, qos: granted, noLocal, retainAsPublished, id, mayRead });
  }

  /** Returns why the session may not add a subscription, if there is a reason. */
  #findNewRefusal(text: string, group: string | undefined, uncounted: number): Refusal | undefined {
    const { session, context, holding, user } = this.#deps;
    const { gate, limits } = context;
    // Otherwise any reader could take messages from the workers of another user.
    const needsOwnership = group !== undefined && gate.verifiesUsers && !gate.listsGroup(user, group);
    if (needsOwnership && context.isForeignSubscription(text, user ?? '')) return 'foreign';
    const isFull = session.subscriptions.size >= limits.subscriptionsMax;
    return isFull || holding.findRefusal('filters', uncounted + 1) !== undefined ? codes.quota : undefined;
  }

  /**
   * Sends the retained messages according to the Retain Handling option: 0 always, 1 only for a new subscription, and 2
   * never.
   */
  #sendRetained(subscription: Subscription, handling: 0 | 1 | 2, isNew: boolean, mayWait: boolean): void {
    // A shared subscription gets no retained messages (MQTT 5, section 4.8.2).
    if (subscription.group !== undefined || handling === 2 || (handling === 1 && !isNew)) return;
    this.#retained ??= new RetainedSender(
      this.#deps.context,
      this.#deps.sessionEntry,
      () => (this.#retained = undefined),
    );
    this.#retained.add(subscription, mayWait);
  }
}

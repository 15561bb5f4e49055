import type { SubscribeFilter, SubscribePacket, UnsubscribePacket } from '../../io/mqtt/machine/packets.js';
import { codes } from '../../io/mqtt/machine/reason-codes.js';
import { findReasonText } from '../../io/mqtt/machine/reason-texts.js';
import { lesserQos } from './machine/router.js';
import type { Subscription } from './machine/session.js';
import { parseFilter } from '../../io/mqtt/machine/topic-filter.js';
import { writeSuback, writeUnsuback } from '../../io/mqtt/machine/write-packet.js';
import { withReason } from './client-terms.js';
import type { ClientPartDeps } from './incoming-messages.js';
import { RetainedSender } from './retained-sender.js';
import type { Clock } from '../../base/clock.js';
import { perClock } from '../../base/time/per-clock.js';
import { SliceQueue } from '../../base/time/slices.js';
import { sleep } from '../../base/time/waiting.js';

/** A SUBSCRIBE, with the results for its first filters. */
interface OpenRequest {
  readonly packet: SubscribePacket;
  readonly granted: number[];
  readonly added: { readonly subscription: Subscription; readonly wanted: SubscribeFilter; readonly isNew: boolean }[];
}

/** A filter of 30 levels takes about 0.1 ms. */
const pieceFiltersMax = 200;
const pieceRefusalsMax = 10_000;
const pieceLookupsMax = 5000;
/** A connection that ends announces the rest in one step. So a very long request announces filters before its SUBACK, once they get messages. */
const unannouncedMax = 2000;

const findPieceQueue = perClock((clock) => new SliceQueue(clock));

/** All clients of a node together get one piece in a turn of the event loop. */
async function awaitPiece(clock: Clock): Promise<void> {
  await sleep(clock, 1);
  await findPieceQueue(clock).awaitTurn();
}

/** The filters of one SUBSCRIBE that are carried out, whether they differ or not. */
export function findPacketFiltersMax({ subscriptionsMax }: { readonly subscriptionsMax: number }): number {
  return Math.max(subscriptionsMax, 1000);
}

function findRefusalText(code: number): string {
  if (code === codes.quota) {
    return 'it is at subscriptionsMax or the quota filtersMax, or the heap of the node is short';
  }
  return findReasonText(code) ?? `0x${code.toString(16)}`;
}

/** Carries out SUBSCRIBE and UNSUBSCRIBE of one client, and sends it the retained messages in pieces. */
export class SubscriptionRequests {
  /** A request has no answer yet, so the next packet must wait. */
  isWaiting = false;
  readonly #deps: ClientPartDeps;
  /** Only while retained messages are read or sent. Most devices subscribe once, and stay for days. */
  #retained: RetainedSender | undefined;

  constructor(deps: ClientPartDeps) {
    this.#deps = deps;
  }

  subscribe(packet: SubscribePacket): 'more' | 'wait' | 'stop' {
    const request: OpenRequest = { packet, granted: [], added: [] };
    if (packet.filters.length > pieceFiltersMax) {
      void this.#takeInPieces(request);
      return 'wait';
    }
    const waits = this.#takePiece(request);
    return waits === 'stop' ? waits : this.#finish(waits, () => this.#answer(request));
  }

  /** Other clients are served between the pieces of a long request, and before the first one, because reading it was long too. */
  async #takeInPieces(request: OpenRequest): Promise<void> {
    const { context, entry } = this.#deps;
    const { clock } = context;
    this.isWaiting = true;
    let waits: readonly Promise<unknown>[] | 'stop' = [];
    while (request.granted.length < request.packet.filters.length) {
      await Promise.all(waits);
      await awaitPiece(clock);
      if (entry.unannouncedCount > unannouncedMax) entry.announce(pieceFiltersMax);
      waits = this.#deps.client.isOpen() ? this.#takePiece(request) : 'stop';
      if (waits === 'stop') return;
    }
    await Promise.all(waits);
    if (this.#deps.client.isOpen()) this.#answer(request);
    while (entry.unannouncedCount > 0 && this.#deps.client.isOpen()) {
      await awaitPiece(clock);
      entry.announce(pieceFiltersMax);
    }
    this.isWaiting = false;
    if (this.#deps.client.isOpen()) this.#deps.client.proceed();
  }

  /** Carries out the next filters. Returns what must end before the answer. */
  #takePiece({ packet: { filters, properties }, granted, added }: OpenRequest): readonly Promise<unknown>[] | 'stop' {
    const { entry, context, session, device, client } = this.#deps;
    const waits: Promise<unknown>[] = [];
    const filtersMax = findPacketFiltersMax(context.limits);
    const from = granted.length;
    const end = from < filtersMax ? Math.min(from + pieceFiltersMax, filtersMax) : from + pieceRefusalsMax;
    // The slot counts the new filters of a stored session only later.
    let uncounted = 0;
    for (const wanted of filters.slice(from, end)) {
      const subscription =
        granted.length < filtersMax
          ? this.#toSubscription(wanted, properties.subscriptionIds?.[0], uncounted)
          : codes.quota;
      if (subscription === 'protocol-error') {
        return client.violate(codes.protocolError, 'No Local is not allowed for a shared subscription');
      }
      if (typeof subscription === 'number') {
        context.reports.add('filtersRefused', session.clientId, findRefusalText(subscription), wanted.filter);
        granted.push(subscription);
        // A member that may no longer read would take messages from the others of its group.
        const isMember = session.subscriptions.get(wanted.filter)?.group !== undefined;
        if (isMember && subscription === codes.notAuthorized) waits.push(...this.#endFilters([wanted.filter]));
        continue;
      }
      const isNew = !session.subscriptions.has(subscription.text);
      if (isNew && entry.isStored) uncounted += 1;
      const wait = entry.subscribe(subscription);
      if (wait !== undefined) waits.push(wait);
      added.push({ subscription, wanted, isNew });
      granted.push(subscription.qos);
      device?.onSubscribe(subscription.text, subscription.qos);
    }
    return waits;
  }

  #answer({ packet: { packetId }, granted, added }: OpenRequest): void {
    const { terms, entry, client } = this.#deps;
    client.send(withReason(terms, granted, (reason) => writeSuback(terms.level, packetId, granted, reason)));
    for (const one of added) this.#sendRetained(one.subscription, one.wanted.retainHandling, one.isNew);
    entry.announce(pieceFiltersMax);
  }

  unsubscribe({ packetId, filters }: UnsubscribePacket): 'more' | 'wait' {
    const { terms, client } = this.#deps;
    const isLong = filters.length > pieceFiltersMax;
    const answers = isLong ? [] : this.#findEndCodes(filters);
    const answer = (): void => client.send(writeUnsuback(terms.level, packetId, answers));
    return this.#finish(isLong ? [this.#endInPieces(filters, answers)] : this.#endFilters(filters), answer);
  }

  #findEndCodes(filters: readonly string[]): number[] {
    const { subscriptions } = this.#deps.session;
    return filters.map((text) => (subscriptions.has(text) ? 0 : codes.noSubscription));
  }

  /** All answers are found first, because a packet can have a filter twice. Reading the packet was long, so a pause comes before them. */
  async #endInPieces(filters: readonly string[], answers: number[]): Promise<void> {
    const { context, client } = this.#deps;
    while (answers.length < filters.length && client.isOpen()) {
      await awaitPiece(context.clock);
      answers.push(...this.#findEndCodes(filters.slice(answers.length, answers.length + pieceLookupsMax)));
    }
    for (let start = 0; start < filters.length && client.isOpen(); start += pieceFiltersMax) {
      await awaitPiece(context.clock);
      if (client.isOpen()) await Promise.all(this.#endFilters(filters.slice(start, start + pieceFiltersMax)));
    }
  }

  /** Returns what must end before the answer. */
  #endFilters(filters: readonly string[]): readonly Promise<unknown>[] {
    const { entry, device } = this.#deps;
    for (const text of filters) {
      this.#retained?.delete(text);
      device?.onUnsubscribe(text);
    }
    return filters.map((text) => entry.unsubscribe(text)).filter((wait) => wait !== undefined);
  }

  /** Goes on with retained messages when the client can take more. */
  proceed(): void {
    this.#retained?.proceed();
  }

  /** The connection has ended. */
  end(): void {
    this.#retained?.end();
  }

  /** The next packet is read after the answer, so that a message of the client finds its new subscription. */
  #finish(waits: readonly Promise<unknown>[], answer: () => void): 'more' | 'wait' {
    if (waits.length === 0) answer();
    else void this.#finishLater(waits, answer);
    return waits.length === 0 ? 'more' : 'wait';
  }

  async #finishLater(waits: readonly Promise<unknown>[], answer: () => void): Promise<void> {
    this.isWaiting = true;
    await Promise.all(waits);
    this.isWaiting = false;
    if (!this.#deps.client.isOpen()) return;
    answer();
    this.#deps.client.proceed();
  }

  /** A subscription, or the reason code of a refusal. */
  #toSubscription(
    wanted: SubscribeFilter,
    id: number | undefined,
    uncounted: number,
  ): Subscription | number | 'protocol-error' {
    const { session, context, principal, mayRead } = this.#deps;
    const parsed = parseFilter(wanted.filter);
    if (parsed === undefined) return codes.filterInvalid;
    const { filter, group } = parsed;
    if (group !== undefined && wanted.noLocal) return 'protocol-error';
    if (!context.gate.mayJoin(this.#deps.user, group) || !principal.allows('mqtt-subscribe', { filter, group })) {
      return codes.notAuthorized;
    }
    const isKnown = session.subscriptions.has(wanted.filter);
    if (!isKnown && session.subscriptions.size >= context.limits.subscriptionsMax) return codes.quota;
    if (!isKnown && this.#deps.holding.findRefusal('filters', uncounted + 1) !== undefined) return codes.quota;
    // A bridge would send its own messages in a circle, and it must pass retained messages on as such.
    const { qos, noLocal, retainAsPublished } =
      this.#deps.terms.isBridge && group === undefined ? { ...wanted, noLocal: true, retainAsPublished: true } : wanted;
    const granted = lesserQos(qos, context.limits.qosMax);
    return { text: wanted.filter, filter, group, qos: granted, noLocal, retainAsPublished, id, mayRead };
  }

  #sendRetained(subscription: Subscription, handling: 0 | 1 | 2, isNew: boolean): void {
    // A shared subscription gets no retained messages (4.8.2).
    if (subscription.group !== undefined || handling === 2 || (handling === 1 && !isNew)) return;
    this.#retained ??= new RetainedSender(this.#deps.context, this.#deps.entry, () => (this.#retained = undefined));
    this.#retained.add(subscription);
  }
}

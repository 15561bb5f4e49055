import type { MonotonicMs } from '../../../base/clock.js';
import { SmallMap } from '../../../base/collections/small-map.js';
import type { Delivery } from './delivery.js';
import { HeldChanges } from './held-changes.js';
import type { Qos } from '../../../io/mqtt/machine/packets.js';
import { findPropertiesCost, heapCosts } from '../../../cluster/access/machine/quotas.js';
import type { Holding, UsageRefusal } from '../../../cluster/access/usage.js';

/** A subscription of a session. */
export interface Subscription {
  /** As the client wrote it, with `$share/{group}/`. */
  readonly text: string;
  /** Without the group. */
  readonly filter: string;
  /** `undefined` if it is not shared. */
  readonly group: string | undefined;
  readonly qos: Qos;
  readonly noLocal: boolean;
  readonly retainAsPublished: boolean;
  /** The Subscription Identifier of the client. */
  readonly id: number | undefined;
  /** Whether the client may get the messages of a topic; without it, of all. With `publisher` it is also false for a device's own message. */
  readonly mayRead: ((topic: string, publisher?: string) => boolean) | undefined;
}

/** The connection of a session's client. The session calls it with what to send. */
export interface SessionLink {
  /** Messages that the client accepts without having acknowledged earlier ones. */
  readonly receiveMax: number;
  /** Further messages of the queue that the link can hold until the client has space. They count as sent. @defaultValue 0 */
  readonly aheadMax?: number;
  /** Too many bytes wait for the client. `Session.proceed` MUST be called when that is over. */
  readonly isFull: boolean;
  /** Sends PUBLISH. Returns false if the packet is larger than the client accepts: it then counts as delivered (MQTT 5, 3.1.2.11.4). */
  publish(delivery: Delivery, dup: boolean): boolean;
  /** Sends PUBREL. */
  release(packetId: number): void;
}

/** Learns what changes in a session, so that it can be stored. */
export interface SessionObserver {
  /** Replication is on, so publishers wait for the heap as long as it takes. */
  readonly isStrict?: boolean;
  /** True if the message may only seem expired, because the clock is in doubt. */
  doubtsExpiry?(delivery: Delivery): boolean;
  /** A delivery is new, was sent, or was released. */
  onDelivery(session: Session, delivery: Delivery): void;
  /** A delivery has ended: the client has the message, or it was dropped. */
  onEnded(session: Session, delivery: Delivery): void;
  /** The client began (`true`) or finished a QoS 2 message with this packet identifier. */
  onIncoming(session: Session, packetId: number, isOpen: boolean): void;
  /** A message will not reach the client. */
  onDropped(session: Session, delivery: Delivery, why: DropReason): void;
}

/** Why a message does not reach a client. */
export type DropReason =
  | 'queue-full'
  | 'expired'
  | 'too-large'
  | 'not-connected'
  | 'not-reading'
  | 'not-allowed'
  | 'revoked'
  | 'refused';

/** Limits of a session. */
export interface SessionLimits {
  /** Messages that can wait for the client. */
  readonly queueMax: number;
  /** Bytes of payloads that can wait for the client. */
  readonly queueBytesMax: number;
  /** Which message is dropped at these limits. */
  readonly whenFull: 'drop-oldest' | 'drop-newest';
}

/** What a connection uses of its session, wherever that is kept. */
export type ClientSession = Pick<
  Session,
  | 'clientId'
  | 'expiryMs'
  | 'subscriptions'
  | 'isReady'
  | 'sentCount'
  | 'queuedCount'
  | 'attach'
  | 'deliver'
  | 'proceed'
  | 'onPuback'
  | 'onPubrec'
  | 'onPubcomp'
  | 'hasSent'
  | 'hasIncoming'
  | 'openIncoming'
  | 'closeIncoming'
>;

/**
 * The session of one client: its subscriptions, the messages on their way to it, and the QoS 2 messages on their way from it (MQTT 3.1.1 and 5, 4.1). It
 * continues when the client comes back, on another connection. It reads no clock and sends nothing itself.
 */
export class Session {
  readonly clientId: string;
  /** How long the session is kept without a connection; `Infinity` for ever. */
  expiryMs = 0;
  readonly subscriptions: SmallMap<string, Subscription> = new SmallMap();
  readonly #observer: SessionObserver;
  readonly #limits: SessionLimits;
  readonly #holding: Holding | undefined;
  /** Sent and not yet acknowledged, in the order in which they were sent. */
  readonly #sent = new SmallMap<number, Delivery>();
  /** Not yet sent. */
  #queue: Delivery[] = [];
  #queueAt = 0;
  #queueBytes = 0;
  /** Taken from the queue, but neither sent nor dropped, because of `doubtsExpiry`. `takeWaiting` puts them back. */
  #doubted: Delivery[] | undefined;
  /** Sent on an earlier connection, to be sent again. */
  #again: Delivery[] = [];
  /** QoS 2 messages of the client between PUBLISH and PUBREL. */
  #incoming: Set<number> | undefined;
  #held: HeldChanges | undefined;
  #lastId = 0;
  #unacknowledged = 0;
  #link: SessionLink | undefined;

  constructor(clientId: string, observer: SessionObserver, limits: SessionLimits, holding?: Holding) {
    this.#holding = holding;
    this.clientId = clientId;
    this.#observer = observer;
    this.#limits = limits;
  }

  /** True when the client could get a message at once. */
  get isReady(): boolean {
    return this.#link !== undefined && this.queuedCount === 0 && this.#maySend(this.#link);
  }

  /** Messages that were sent and not acknowledged. */
  get sentCount(): number {
    return this.#sent.size;
  }

  /** Messages that wait to be sent. */
  get queuedCount(): number {
    return this.#queue.length - this.#queueAt;
  }

  /** QoS 2 messages of the client that it has not released. */
  get incomingCount(): number {
    return this.#incoming?.size ?? 0;
  }

  /** The client is connected: everything that it has not acknowledged is sent again, then what waits (4.4). */
  attach(link: SessionLink, now: MonotonicMs): void {
    this.#link = link;
    this.#unacknowledged = 0;
    this.#again = [...this.#sent.values()];
    for (const delivery of this.#again) delivery.isCounted = false;
    this.proceed(now);
  }

  /** The connection has ended. */
  detach(): void {
    this.#link = undefined;
    this.#again = [];
  }

  /** Takes a message for the client. */
  deliver(delivery: Delivery, now: MonotonicMs): void {
    const link = this.#link;
    // A slot gives a message at QoS 0 only to queue it. The node of the connection then acknowledges it for the client.
    if (delivery.qos === 0 && delivery.stored === undefined) {
      if (delivery.message.retain && this.#held?.hold(delivery) === true) return;
      if (link === undefined) this.#observer.onDropped(this, delivery, 'not-connected');
      else if (link.isFull) this.#observer.onDropped(this, delivery, 'not-reading');
      else if (!link.publish(delivery, false)) this.#observer.onDropped(this, delivery, 'too-large');
    } else if (link !== undefined && this.#maySend(link) && this.queuedCount === 0 && this.#again.length === 0) {
      if (!delivery.message.isExpired(now)) this.#send(delivery, link);
      else if (this.#setAside(delivery)) this.#observer.onDelivery(this, delivery);
      else this.#observer.onDropped(this, delivery, 'expired');
    } else this.#enqueue(delivery);
  }

  /** Sends what may be sent now. */
  proceed(now: MonotonicMs): void {
    const link = this.#link;
    if (link === undefined) return;
    while (this.#again.length > 0 && this.#maySend(link)) this.#sendAgain(link);
    while (this.queuedCount > 0 && this.#again.length === 0 && (this.#maySend(link) || this.#maySendAhead(link))) {
      const next = this.#shift();
      if (next === undefined) return;
      if (!next.message.isExpired(now)) {
        this.#send(next, link);
        this.#sendHeld(next);
      } else if (!this.#setAside(next)) this.#drop(next, 'expired');
    }
  }

  /** PUBACK. Returns false for an unknown packet identifier. */
  onPuback(packetId: number, code: number, now: MonotonicMs): boolean {
    const delivery = this.#sent.get(packetId);
    if (delivery === undefined || delivery.qos === 2) return false;
    this.#finish(delivery, code);
    this.proceed(now);
    return true;
  }

  /** PUBREC. Returns false for an unknown packet identifier; the client then gets PUBREL with a reason. */
  onPubrec(packetId: number, code: number, now: MonotonicMs): boolean {
    const delivery = this.#sent.get(packetId);
    if (delivery?.qos !== 2) return false;
    if (code >= 0x80) {
      this.#finish(delivery, code);
      this.proceed(now);
      return true;
    }
    if (!delivery.isReleased) {
      delivery.isReleased = true;
      this.#observer.onDelivery(this, delivery);
    }
    this.#link?.release(packetId);
    return true;
  }

  /** PUBCOMP. Returns false for an unknown packet identifier. */
  onPubcomp(packetId: number, now: MonotonicMs): boolean {
    const delivery = this.#sent.get(packetId);
    if (delivery?.qos !== 2 || !delivery.isReleased) return false;
    this.#finish(delivery, 0);
    this.proceed(now);
    return true;
  }

  /** Whether a message with this packet identifier waits for the client's answer. */
  hasSent(packetId: number): boolean {
    return this.#sent.has(packetId);
  }

  /** Whether a QoS 2 message with this packet identifier came before and is not released. */
  hasIncoming(packetId: number): boolean {
    return this.#incoming?.has(packetId) === true;
  }

  /** Remembers a QoS 2 message of the client until PUBREL. */
  openIncoming(packetId: number): void {
    if (!this.hasIncoming(packetId)) this.#countIncoming(1);
    (this.#incoming ??= new Set()).add(packetId);
    this.#observer.onIncoming(this, packetId, true);
  }

  /** PUBREL, or a refused message. Returns false for an unknown packet identifier. */
  closeIncoming(packetId: number): boolean {
    if (this.#incoming?.delete(packetId) !== true) return false;
    this.#countIncoming(-1);
    this.#observer.onIncoming(this, packetId, false);
    return true;
  }

  /**
   * Removes and returns the messages of shared subscriptions that another member may get instead. A QoS 2 message that was sent stays: the client may
   * have it (4.8.2).
   */
  takeShared(isGone: (shared: string) => boolean): Delivery[] {
    const taken: Delivery[] = [];
    const take = (delivery: Delivery): boolean => {
      const { shared, qos, packetId } = delivery;
      if (shared === undefined || (qos === 2 && packetId > 0) || !isGone(shared)) return false;
      taken.push(delivery);
      return true;
    };
    for (const delivery of this.#sent.values()) if (take(delivery)) this.#forget(delivery);
    for (const delivery of this.#takeWaiting(take)) this.#observer.onEnded(this, delivery);
    return taken;
  }

  /** Drops the waiting messages that are too old. Others whose expiry was in doubt are in the queue again, so `proceed` should follow. */
  dropWaiting(isOld: (delivery: Delivery) => boolean): void {
    if (this.queuedCount === 0 && this.#doubted === undefined) return;
    for (const delivery of this.#takeWaiting(isOld)) this.#drop(delivery, 'expired');
  }

  findSent(packetId: number): Delivery | undefined {
    return this.#sent.get(packetId);
  }

  /** All deliveries in order: first those that were sent. */
  *deliveries(): Generator<Delivery, void> {
    yield* this.#sent.values();
    yield* this.#doubted ?? [];
    for (let index = this.#queueAt; index < this.#queue.length; index += 1) {
      const delivery = this.#queue[index];
      if (delivery !== undefined) yield delivery;
    }
  }

  /** The packet identifiers of QoS 2 messages that the client has not released. */
  incomingIds(): readonly number[] {
    return [...(this.#incoming ?? [])];
  }

  /** Puts back what a stored session had, in the order of `deliveries`. Only for a session without a connection. */
  restore(deliveries: Iterable<Delivery>, incomingIds: readonly number[]): void {
    for (const delivery of deliveries) {
      if (delivery.packetId === 0) {
        this.#queue.push(delivery);
        this.#countQueued(delivery, 1);
      } else {
        this.#sent.set(delivery.packetId, delivery);
        this.#countProperties(delivery, 1);
        this.#lastId = delivery.packetId;
      }
    }
    if (incomingIds.length === 0) return;
    this.#countIncoming(incomingIds.length - this.incomingCount);
    this.#incoming = new Set(incomingIds);
  }

  #countIncoming(change: number): void {
    this.#holding?.add('sessions', 0, change * heapCosts.packetId);
  }

  #takeWaiting(isMeant: (delivery: Delivery) => boolean): readonly Delivery[] {
    const taken: Delivery[] = [];
    const waiting = (this.#doubted ?? []).concat(this.#queue.slice(this.#queueAt));
    this.#doubted = undefined;
    this.#queueAt = 0;
    this.#queue = [];
    for (const delivery of waiting) (isMeant(delivery) ? taken : this.#queue).push(delivery);
    for (const delivery of taken) this.#countQueued(delivery, -1);
    return taken;
  }

  /** Returns false if the message has expired for sure, or if the limits leave no space for it. */
  #setAside(delivery: Delivery): boolean {
    const { queueMax, queueBytesMax } = this.#limits;
    const { payload } = delivery.message;
    const fits = (this.#doubted?.length ?? 0) < queueMax && this.#queueBytes + payload.length <= queueBytesMax;
    if (!fits || this.#observer.doubtsExpiry?.(delivery) !== true) return false;
    if (this.#findRefusal(delivery) !== undefined) return false;
    (this.#doubted ??= []).push(delivery);
    this.#countQueued(delivery, 1);
    return true;
  }

  #maySend({ isFull, receiveMax }: SessionLink): boolean {
    return !isFull && this.#unacknowledged < receiveMax;
  }

  /** Only for small messages that lose nothing by counting as sent: a sent message does not expire, and at QoS 2 it cannot go to another member. */
  #maySendAhead({ receiveMax, aheadMax }: SessionLink): boolean {
    if (aheadMax === undefined || this.#unacknowledged >= receiveMax + aheadMax) return false;
    const next = this.#queue[this.#queueAt];
    return next?.qos === 1 && next.message.expiresAt === undefined && next.message.payload.length <= aheadBytesMax;
  }

  #send(delivery: Delivery, link: SessionLink): void {
    delivery.packetId = this.#nextId();
    this.#sent.set(delivery.packetId, delivery);
    this.#countProperties(delivery, 1);
    this.#count(delivery);
    this.#observer.onDelivery(this, delivery);
    if (link.publish(delivery, false)) return;
    this.#forget(delivery);
    this.#observer.onDropped(this, delivery, 'too-large');
  }

  #sendAgain(link: SessionLink): void {
    const delivery = this.#again.shift();
    // It may have been taken back meanwhile.
    if (delivery === undefined || this.#sent.get(delivery.packetId) !== delivery) return;
    if (delivery.isReleased) {
      delivery.isCounted = false;
      link.release(delivery.packetId);
      return;
    }
    this.#count(delivery);
    if (link.publish(delivery, true)) return;
    this.#forget(delivery);
    this.#observer.onDropped(this, delivery, 'too-large');
  }

  #count(delivery: Delivery): void {
    delivery.isCounted = true;
    this.#unacknowledged += 1;
  }

  #finish(delivery: Delivery, code: number): void {
    this.#forget(delivery);
    if (code >= 0x80) this.#observer.onDropped(this, delivery, 'refused');
  }

  #forget(delivery: Delivery): void {
    this.#sent.delete(delivery.packetId);
    this.#countProperties(delivery, -1);
    if (delivery.isCounted && this.#link !== undefined) this.#unacknowledged -= 1;
    delivery.isCounted = false;
    this.#observer.onEnded(this, delivery);
  }

  /** The next packet identifier that no sent message has. `receiveMax` and the limit of stored ones keep some free. */
  #nextId(): number {
    do {
      this.#lastId = this.#lastId >= packetIdMax ? 1 : this.#lastId + 1;
    } while (this.#sent.has(this.#lastId));
    return this.#lastId;
  }

  #enqueue(delivery: Delivery): void {
    const { queueMax, queueBytesMax } = this.#limits;
    const size = delivery.message.payload.length;
    const countBefore = this.queuedCount;
    let freedBytes = 0;
    while (this.queuedCount >= queueMax || (this.#queueBytes + size > queueBytesMax && this.queuedCount > 0)) {
      const oldest = this.#mayReplaceOldest(delivery) ? (this.#shiftDoubted(delivery) ?? this.#shift()) : undefined;
      if (oldest === undefined) {
        this.#observer.onDropped(this, delivery, 'queue-full');
        return;
      }
      freedBytes += oldest.message.keptBytes;
      this.#drop(oldest, 'queue-full');
    }
    // A message that takes the place of a dropped one, and is no larger, needs no capacity.
    const grows = this.queuedCount >= countBefore || delivery.message.keptBytes > freedBytes;
    const refusal = grows ? this.#findRefusal(delivery) : undefined;
    if (refusal !== undefined) {
      this.#holding?.usage.reportLoss(refusal.why);
      this.#observer.onDropped(this, delivery, 'queue-full');
      return;
    }
    this.#queue.push(delivery);
    this.#countQueued(delivery, 1);
    // Messages at QoS 0 do not pass a stored session, and a shared message may go to another member.
    if (delivery.message.retain && delivery.stored === undefined && delivery.shared === undefined) {
      this.#held ??= new HeldChanges((replaced) => this.#observer.onDropped(this, replaced, 'not-reading'));
      this.#held.onQueued(delivery);
    }
    this.#observer.onDelivery(this, delivery);
  }

  #findRefusal({ stored, qos, message: { publisher, keptBytes } }: Delivery): UsageRefusal | undefined {
    const holding = this.#holding;
    if (stored === undefined || publisher === '') return holding?.findRefusal('queued', keptBytes);
    if (qos > 0 && this.#observer.isStrict === true) {
      return holding?.usage.findStrictRefusal(holding.payer, keptBytes);
    }
    return holding?.usage.findLastRefusal(holding.payer, keptBytes, isLossless(this.#limits));
  }

  /** A message at QoS 0 does not take the place of one that its publisher knows as kept. */
  #mayReplaceOldest({ qos }: Delivery): boolean {
    return this.#limits.whenFull === 'drop-oldest' && (qos > 0 || this.#queue[this.#queueAt]?.qos === 0);
  }

  /** Messages that were set aside are the oldest ones. They use bytes of the queue, but none of its places. */
  #shiftDoubted({ qos }: Delivery): Delivery | undefined {
    const oldest = qos > 0 && this.queuedCount < this.#limits.queueMax ? this.#doubted?.shift() : undefined;
    if (oldest !== undefined) this.#countQueued(oldest, -1);
    return oldest;
  }

  #shift(): Delivery | undefined {
    const next = this.#queue[this.#queueAt];
    if (next === undefined) return undefined;
    this.#queueAt += 1;
    this.#countQueued(next, -1);
    // The used part is cut off now and then, so that each message is moved once on average.
    if (this.#queueAt === this.#queue.length || this.#queueAt > 64) this.#trim();
    return next;
  }

  #countQueued(delivery: Delivery, sign: 1 | -1): void {
    const { message } = delivery;
    this.#queueBytes += sign * message.payload.length;
    this.#holding?.add('queued', sign * message.keptBytes, sign * heapCosts.message);
    this.#countProperties(delivery, sign);
  }

  /** Many sessions can share a message, so its properties and a long topic count once for their owner. */
  #countProperties({ message }: Delivery, sign: 1 | -1): void {
    const textBytes = message.propertyBytes + 2 * message.topic.length;
    const bytes = findPropertiesCost(textBytes, message.properties?.userProperties?.length ?? 0);
    if (bytes > 0) this.#holding?.share(message, sign, bytes);
  }

  #trim(): void {
    if (this.#queueAt * 2 < this.#queue.length) return;
    this.#queue = this.#queue.slice(this.#queueAt);
    this.#queueAt = 0;
  }

  #drop(delivery: Delivery, why: DropReason): void {
    this.#observer.onEnded(this, delivery);
    this.#observer.onDropped(this, delivery, why);
    this.#sendHeld(delivery);
  }

  /** Also on a full connection: it adds one message to each one that was queued. */
  #sendHeld(queued: Delivery): void {
    const held = this.#held?.release(queued);
    if (held === undefined || this.#link?.publish(held, false) === true) return;
    this.#observer.onDropped(this, held, this.#link === undefined ? 'not-connected' : 'too-large');
  }
}

/** The operator has lifted `queueMax`, and so prefers waiting publishers to dropped messages. */
export function isLossless({ queueMax }: SessionLimits): boolean {
  return queueMax >= Number.MAX_SAFE_INTEGER;
}

/** Higher packet identifiers are free for messages that a connection sends outside its session. */
export const packetIdMax = 0xfeff;
const aheadBytesMax = 4096;

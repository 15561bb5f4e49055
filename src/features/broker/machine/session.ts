/**
 * The delivery state machine of an MQTT session. A persistent session is called _stored_, and runs in its _slot_: a
 * partition of the cluster's sessions, whose owner replicates every change. A `Delivery` is one message on its way to
 * this client, and it is _released_ once the client has sent PUBREC.
 */
import type { MonotonicMs } from '../../../base/clock.ts';
import { SmallMap } from '../../../base/collections/small-map.ts';
import type { Delivery } from './delivery.ts';
import { HeldRetainedMessages } from './held-changes.ts';
import type { Qos } from '../../../io/mqtt/machine/packets.ts';
import { findPropertiesCost, heapCosts } from '../../../cluster/access/machine/quotas.ts';
import type { Holding, UsageRefusal } from '../../../cluster/access/usage.ts';

/** A subscription of a session. */
export interface Subscription {
  /** The filter as the client wrote it, including `$share/{group}/`. */
  readonly text: string;
  /** The filter without the group prefix. */
  readonly filter: string;
  /** The group of a shared subscription, or `undefined`. */
  readonly group: string | undefined;
  readonly qos: Qos;
  readonly noLocal: boolean;
  readonly retainAsPublished: boolean;
  /** The Subscription Identifier of the client. */
  readonly id: number | undefined;
  /**
   * Whether the client may read a topic. If undefined, it may read all. With `publisher`, it also returns false for a
   * device's own message.
   */
  readonly mayRead: ((topic: string, publisher?: string) => boolean) | undefined;
}

/** The connection through which a session sends packets to its client. */
export interface SessionLink {
  /** Maximum number of unacknowledged messages that the client accepts. */
  readonly receiveMax: number;
  /**
   * Number of further queued messages that the link can buffer until the client has capacity. They count as sent.
   * @defaultValue 0
   */
  readonly aheadMax?: number;
  /** True while too many bytes wait for the client. `Session.proceed` MUST be called when that ends. */
  readonly isFull: boolean;
  /**
   * Sends PUBLISH. Returns false if the packet is larger than the client accepts: it then counts as delivered (MQTT 5,
   * 3.1.2.11.4).
   */
  publish(delivery: Delivery, dup: boolean): boolean;
  /** Sends PUBREL. */
  release(packetId: number): void;
}

/** Observes the changes of a session, so that they can be stored. */
export interface SessionObserver {
  /** True if publishers wait for heap capacity without a time limit. */
  readonly isDurable?: boolean;
  /** True if the message may only appear expired, because the clock is uncertain. */
  isExpiryUncertain?(delivery: Delivery): boolean;
  /** Called when a delivery is added, sent or released. */
  onDelivery(session: Session, delivery: Delivery): void;
  /** Called when a delivery has ended: the client has the message, or it was dropped. */
  onEnded(session: Session, delivery: Delivery): void;
  /** Called when the client begins (`isOpen`) or finishes a QoS 2 message with this packet identifier. */
  onIncoming(session: Session, packetId: number, isOpen: boolean): void;
  /** Called when a message will not reach the client. */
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

export interface SessionLimits {
  /** Maximum number of queued messages. */
  readonly queueMax: number;
  /** Maximum total payload size of the queued messages. */
  readonly queueBytesMax: number;
  /** Which message is dropped when the queue is full. */
  readonly whenFull: 'drop-oldest' | 'drop-newest';
}

/** The part of a session that a connection uses, whether the session is local or stored in a slot. */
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
 * The MQTT session of one client: its subscriptions, its outbound messages, and its inbound QoS 2 messages (MQTT 3.1.1
 * and 5, 4.1). A clean session runs on the node of the connection, and a stored one in its slot. The class reads no
 * clock and does no I/O: it sends through a `SessionLink`, and reports changes to a `SessionObserver`.
 *
 * A session is attached to a connection or detached, and can be attached again. An outbound delivery goes from queued
 * to sent, at QoS 2 on to released, and then ends. Messages at QoS 0 bypass the queue, unless a slot has stored them.
 *
 * Invariants:
 * - A delivery is in at most one of `#queue`, `#maybeExpired` and `#sent`.
 * - After `attach`, unacknowledged messages are resent in their original order, before any queued one.
 * - At most `receiveMax` plus `aheadMax` deliveries count as unacknowledged on the link.
 * - Only unsent messages expire, or are dropped because the queue is full.
 */
export class Session {
  readonly clientId: string;
  /** How long the session lasts without a connection. `Infinity` means forever. */
  expiryMs = 0;
  readonly subscriptions: SmallMap<string, Subscription> = new SmallMap();
  readonly #observer: SessionObserver;
  readonly #limits: SessionLimits;
  /** Charges the memory of this session to the quota of its user or tenant. */
  readonly #holding: Holding | undefined;
  /** Sent and unacknowledged deliveries by packet identifier, in the order in which they were sent. */
  readonly #sent = new SmallMap<number, Delivery>();
  /** Unsent deliveries. The entries before `#queueHead` have already been taken. */
  #queue: Delivery[] = [];
  #queueHead = 0;
  /** Total payload size of the deliveries in `#queue` and `#maybeExpired`. */
  #queueBytes = 0;
  /**
   * Deliveries that appear expired by an uncertain clock (`isExpiryUncertain`), and so are neither sent nor dropped.
   * `#removeUnsent` puts them back into the queue.
   */
  #maybeExpired: Delivery[] | undefined;
  /** Deliveries of `#sent` that were sent on an earlier connection and still have to be resent. */
  #toResend: Delivery[] = [];
  /** Packet identifiers of the client's QoS 2 messages between PUBLISH and PUBREL. */
  #incoming: Set<number> | undefined;
  /** Retained QoS 0 messages that wait behind a queued message of the same topic, so that they do not overtake it. */
  #held: HeldRetainedMessages | undefined;
  #lastId = 0;
  /** Number of deliveries that count towards the Receive Maximum of the current link (`isCounted`). */
  #unacknowledged = 0;
  #link: SessionLink | undefined;

  constructor(clientId: string, observer: SessionObserver, limits: SessionLimits, holding?: Holding) {
    this.#holding = holding;
    this.clientId = clientId;
    this.#observer = observer;
    this.#limits = limits;
  }

  /** True if a message could be sent to the client immediately. */
  get isReady(): boolean {
    return this.#link !== undefined && this.queuedCount === 0 && this.#maySend(this.#link);
  }

  /** Number of sent and unacknowledged messages. */
  get sentCount(): number {
    return this.#sent.size;
  }

  /** Number of messages that wait to be sent. */
  get queuedCount(): number {
    return this.#queue.length - this.#queueHead;
  }

  /** Number of the client's QoS 2 messages that it has not released. */
  get incomingCount(): number {
    return this.#incoming?.size ?? 0;
  }

  /** Attaches a new connection. Resends all unacknowledged messages, and then sends the queued ones (4.4). */
  attach(link: SessionLink, now: MonotonicMs): void {
    this.#link = link;
    this.#unacknowledged = 0;
    this.#toResend = [...this.#sent.values()];
    for (const delivery of this.#toResend) delivery.isCounted = false;
    this.proceed(now);
  }

  /** Called when the connection has ended. */
  detach(): void {
    this.#link = undefined;
    this.#toResend = [];
  }

  /** Sends a message to the client, or else queues or drops it. */
  deliver(delivery: Delivery, now: MonotonicMs): void {
    const link = this.#link;
    // A QoS 0 message is normally sent now or dropped. The exception is one that the slot has `stored` in order to
    // queue it, which is treated like QoS 1. The node of the connection acknowledges it in place of the client.
    if (delivery.qos === 0 && delivery.stored === undefined) {
      if (delivery.message.retain && this.#held?.hold(delivery) === true) return;
      if (link === undefined) this.#observer.onDropped(this, delivery, 'not-connected');
      else if (link.isFull) this.#observer.onDropped(this, delivery, 'not-reading');
      else if (!link.publish(delivery, false)) this.#observer.onDropped(this, delivery, 'too-large');
    } else if (link !== undefined && this.#maySend(link) && this.queuedCount === 0 && this.#toResend.length === 0) {
      if (!delivery.message.isExpired(now)) this.#send(delivery, link);
      else if (this.#setAside(delivery)) this.#observer.onDelivery(this, delivery);
      else this.#observer.onDropped(this, delivery, 'expired');
    } else this.#enqueue(delivery);
  }

  /** Sends as many pending messages as the link accepts. */
  proceed(now: MonotonicMs): void {
    const link = this.#link;
    if (link === undefined) return;
    while (this.#toResend.length > 0 && this.#maySend(link)) this.#resendNext(link);
    while (this.queuedCount > 0 && this.#toResend.length === 0 && (this.#maySend(link) || this.#maySendAhead(link))) {
      const next = this.#shift();
      if (next === undefined) return;
      if (!next.message.isExpired(now)) {
        this.#send(next, link);
        this.#sendHeld(next);
      } else if (!this.#setAside(next)) this.#drop(next, 'expired');
    }
  }

  /** Handles a PUBACK. Returns false for an unknown packet identifier. */
  onPuback(packetId: number, code: number, now: MonotonicMs): boolean {
    const delivery = this.#sent.get(packetId);
    if (delivery === undefined || delivery.qos === 2) return false;
    this.#finish(delivery, code);
    this.proceed(now);
    return true;
  }

  /**
   * Handles a PUBREC. Returns false for an unknown packet identifier; the client then gets a PUBREL with a reason code.
   */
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

  /** Handles a PUBCOMP. Returns false for an unknown packet identifier. */
  onPubcomp(packetId: number, now: MonotonicMs): boolean {
    const delivery = this.#sent.get(packetId);
    if (delivery?.qos !== 2 || !delivery.isReleased) return false;
    this.#finish(delivery, 0);
    this.proceed(now);
    return true;
  }

  /** Whether a message with this packet identifier waits for the client's acknowledgement. */
  hasSent(packetId: number): boolean {
    return this.#sent.has(packetId);
  }

  /** Whether a QoS 2 message with this packet identifier was received and is not released yet. */
  hasIncoming(packetId: number): boolean {
    return this.#incoming?.has(packetId) === true;
  }

  /** Remembers a QoS 2 message of the client until PUBREL. */
  openIncoming(packetId: number): void {
    if (!this.hasIncoming(packetId)) this.#chargeIncoming(1);
    (this.#incoming ??= new Set()).add(packetId);
    this.#observer.onIncoming(this, packetId, true);
  }

  /** Forgets a QoS 2 message after its PUBREL or its refusal. Returns false for an unknown packet identifier. */
  closeIncoming(packetId: number): boolean {
    if (this.#incoming?.delete(packetId) !== true) return false;
    this.#chargeIncoming(-1);
    this.#observer.onIncoming(this, packetId, false);
    return true;
  }

  /**
   * Removes and returns the messages of the shared subscriptions for which `shouldRemove` is true, so that another
   * member can get them. A QoS 2 message that was sent stays, because the client may have it (4.8.2).
   */
  takeShared(shouldRemove: (shared: string) => boolean): Delivery[] {
    const removed: Delivery[] = [];
    const collect = (delivery: Delivery): boolean => {
      const { shared, qos, packetId } = delivery;
      if (shared === undefined || (qos === 2 && packetId > 0) || !shouldRemove(shared)) return false;
      removed.push(delivery);
      return true;
    };
    for (const delivery of this.#sent.values()) if (collect(delivery)) this.#removeSent(delivery);
    for (const delivery of this.#removeUnsent(collect)) this.#observer.onEnded(this, delivery);
    return removed;
  }

  /**
   * Drops the unsent messages for which `isOld` is true. Other messages whose expiry was uncertain return to the queue,
   * so `proceed` should follow.
   */
  dropWaiting(isOld: (delivery: Delivery) => boolean): void {
    if (this.queuedCount === 0 && this.#maybeExpired === undefined) return;
    for (const delivery of this.#removeUnsent(isOld)) this.#drop(delivery, 'expired');
  }

  findSent(packetId: number): Delivery | undefined {
    return this.#sent.get(packetId);
  }

  /** All deliveries in order, starting with the sent ones. */
  *deliveries(): Generator<Delivery, void> {
    yield* this.#sent.values();
    yield* this.#maybeExpired ?? [];
    for (let index = this.#queueHead; index < this.#queue.length; index += 1) {
      const delivery = this.#queue[index];
      if (delivery !== undefined) yield delivery;
    }
  }

  /** The packet identifiers of QoS 2 messages that the client has not released. */
  incomingIds(): readonly number[] {
    return [...(this.#incoming ?? [])];
  }

  /** Restores the state of a stored session, in the order of `deliveries`. The session must have no connection. */
  restore(deliveries: Iterable<Delivery>, incomingIds: readonly number[]): void {
    for (const delivery of deliveries) {
      if (delivery.packetId === 0) {
        this.#queue.push(delivery);
        this.#chargeQueued(delivery, 1);
      } else {
        this.#sent.set(delivery.packetId, delivery);
        this.#chargeProperties(delivery, 1);
        this.#lastId = delivery.packetId;
      }
    }
    if (incomingIds.length === 0) return;
    this.#chargeIncoming(incomingIds.length - this.incomingCount);
    this.#incoming = new Set(incomingIds);
  }

  #chargeIncoming(change: number): void {
    this.#holding?.add('sessions', 0, change * heapCosts.packetId);
  }

  #removeUnsent(matches: (delivery: Delivery) => boolean): readonly Delivery[] {
    const removed: Delivery[] = [];
    const waiting = (this.#maybeExpired ?? []).concat(this.#queue.slice(this.#queueHead));
    this.#maybeExpired = undefined;
    this.#queueHead = 0;
    this.#queue = [];
    for (const delivery of waiting) (matches(delivery) ? removed : this.#queue).push(delivery);
    for (const delivery of removed) this.#chargeQueued(delivery, -1);
    return removed;
  }

  /**
   * Moves an apparently expired message to `#maybeExpired`. Returns false if it has certainly expired, or if the limits
   * leave no space for it.
   */
  #setAside(delivery: Delivery): boolean {
    const { queueMax, queueBytesMax } = this.#limits;
    const { payload } = delivery.message;
    const fits = (this.#maybeExpired?.length ?? 0) < queueMax && this.#queueBytes + payload.length <= queueBytesMax;
    if (!fits || this.#observer.isExpiryUncertain?.(delivery) !== true) return false;
    if (this.#findCapacityRefusal(delivery) !== undefined) return false;
    (this.#maybeExpired ??= []).push(delivery);
    this.#chargeQueued(delivery, 1);
    return true;
  }

  #maySend({ isFull, receiveMax }: SessionLink): boolean {
    return !isFull && this.#unacknowledged < receiveMax;
  }

  /**
   * Whether the next message may be sent beyond `receiveMax`. That is allowed only for small messages that lose nothing
   * by counting as sent: a sent message does not expire, and at QoS 2 it cannot go to another member.
   */
  #maySendAhead({ receiveMax, aheadMax }: SessionLink): boolean {
    if (aheadMax === undefined || this.#unacknowledged >= receiveMax + aheadMax) return false;
    const next = this.#queue[this.#queueHead];
    return next?.qos === 1 && next.message.expiresAt === undefined && next.message.payload.length <= aheadBytesMax;
  }

  #send(delivery: Delivery, link: SessionLink): void {
    delivery.packetId = this.#nextId();
    this.#sent.set(delivery.packetId, delivery);
    this.#chargeProperties(delivery, 1);
    this.#countUnacknowledged(delivery);
    this.#observer.onDelivery(this, delivery);
    if (link.publish(delivery, false)) return;
    this.#removeSent(delivery);
    this.#observer.onDropped(this, delivery, 'too-large');
  }

  #resendNext(link: SessionLink): void {
    const delivery = this.#toResend.shift();
    // The delivery may have been acknowledged or taken back since `attach`.
    if (delivery === undefined || this.#sent.get(delivery.packetId) !== delivery) return;
    if (delivery.isReleased) {
      delivery.isCounted = false;
      link.release(delivery.packetId);
      return;
    }
    this.#countUnacknowledged(delivery);
    if (link.publish(delivery, true)) return;
    this.#removeSent(delivery);
    this.#observer.onDropped(this, delivery, 'too-large');
  }

  #countUnacknowledged(delivery: Delivery): void {
    delivery.isCounted = true;
    this.#unacknowledged += 1;
  }

  #finish(delivery: Delivery, code: number): void {
    this.#removeSent(delivery);
    if (code >= 0x80) this.#observer.onDropped(this, delivery, 'refused');
  }

  #removeSent(delivery: Delivery): void {
    this.#sent.delete(delivery.packetId);
    this.#chargeProperties(delivery, -1);
    if (delivery.isCounted && this.#link !== undefined) this.#unacknowledged -= 1;
    delivery.isCounted = false;
    this.#observer.onEnded(this, delivery);
  }

  /** The next packet identifier that is not in use. The limits on messages in flight ensure that one is free. */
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
      const oldest = this.#mayReplaceOldest(delivery)
        ? (this.#shiftMaybeExpired(delivery) ?? this.#shift())
        : undefined;
      if (oldest === undefined) {
        this.#observer.onDropped(this, delivery, 'queue-full');
        return;
      }
      // `keptBytes` is the size with which a queued message is charged.
      freedBytes += oldest.message.keptBytes;
      this.#drop(oldest, 'queue-full');
    }
    // A message that replaces a dropped one, and is no larger, needs no extra capacity.
    const grows = this.queuedCount >= countBefore || delivery.message.keptBytes > freedBytes;
    const refusal = grows ? this.#findCapacityRefusal(delivery) : undefined;
    if (refusal !== undefined) {
      this.#holding?.usage.reportLoss(refusal.why);
      this.#observer.onDropped(this, delivery, 'queue-full');
      return;
    }
    this.#queue.push(delivery);
    this.#chargeQueued(delivery, 1);
    // Later retained QoS 0 messages of this topic must wait behind this one. That does not apply to a stored session,
    // whose live QoS 0 messages never pass through here, or to a message of a shared subscription, which may still go
    // to another member.
    if (delivery.message.retain && delivery.stored === undefined && delivery.shared === undefined) {
      this.#held ??= new HeldRetainedMessages((replaced) => this.#observer.onDropped(this, replaced, 'not-reading'));
      this.#held.onQueued(delivery);
    }
    this.#observer.onDelivery(this, delivery);
  }

  /**
   * Returns why the quota or the heap has no space to queue this delivery, or `undefined` if there is space.
   *
   * When queues grow, the broker normally slows down the publishing clients before anything must be dropped. So a
   * client's message for a stored session is checked only against a higher, last-resort limit. Other messages get the
   * normal limit, including those that do not come from a client (an empty `publisher`).
   */
  #findCapacityRefusal({ stored, qos, message: { publisher, keptBytes } }: Delivery): UsageRefusal | undefined {
    const holding = this.#holding;
    if (stored === undefined || publisher === '') return holding?.findRefusal('queued', keptBytes);
    if (qos > 0 && this.#observer.isDurable === true) {
      return holding?.usage.findStrictRefusal(holding.payer, keptBytes);
    }
    return holding?.usage.findQueueingRefusal(holding.payer, keptBytes, isLossless(this.#limits));
  }

  /**
   * Whether a full queue may drop its oldest message for this one. A message at QoS 0 never evicts one that was
   * acknowledged to its publisher.
   */
  #mayReplaceOldest({ qos }: Delivery): boolean {
    return this.#limits.whenFull === 'drop-oldest' && (qos > 0 || this.#queue[this.#queueHead]?.qos === 0);
  }

  /**
   * Takes the oldest set-aside message for eviction. These are older than all queued ones. They count towards
   * `queueBytesMax`, but not `queueMax`.
   */
  #shiftMaybeExpired({ qos }: Delivery): Delivery | undefined {
    const oldest = qos > 0 && this.queuedCount < this.#limits.queueMax ? this.#maybeExpired?.shift() : undefined;
    if (oldest !== undefined) this.#chargeQueued(oldest, -1);
    return oldest;
  }

  #shift(): Delivery | undefined {
    const next = this.#queue[this.#queueHead];
    if (next === undefined) return undefined;
    this.#queueHead += 1;
    this.#chargeQueued(next, -1);
    // The consumed prefix is removed only occasionally, so that each message is copied once on average.
    if (this.#queueHead === this.#queue.length || this.#queueHead > 64) this.#compactQueue();
    return next;
  }

  #chargeQueued(delivery: Delivery, sign: 1 | -1): void {
    const { message } = delivery;
    this.#queueBytes += sign * message.payload.length;
    this.#holding?.add('queued', sign * message.keptBytes, sign * heapCosts.message);
    this.#chargeProperties(delivery, sign);
  }

  /**
   * Charges the memory of a message's properties and topic. Many sessions can share a message, so `countSharedMessage`
   * counts it only once for each user or tenant.
   */
  #chargeProperties({ message }: Delivery, sign: 1 | -1): void {
    const textBytes = message.propertyBytes + 2 * message.topic.length;
    const bytes = findPropertiesCost(textBytes, message.properties?.userProperties?.length ?? 0);
    if (bytes > 0) this.#holding?.countSharedMessage(message, sign, bytes);
  }

  #compactQueue(): void {
    if (this.#queueHead * 2 < this.#queue.length) return;
    this.#queue = this.#queue.slice(this.#queueHead);
    this.#queueHead = 0;
  }

  #drop(delivery: Delivery, why: DropReason): void {
    this.#observer.onEnded(this, delivery);
    this.#observer.onDropped(this, delivery, why);
    this.#sendHeld(delivery);
  }

  /**
   * Sends the message that was held behind `queued`, even if the link is full. That adds at most one message per queued
   * one.
   */
  #sendHeld(queued: Delivery): void {
    const held = this.#held?.release(queued);
    if (held === undefined || this.#link?.publish(held, false) === true) return;
    this.#observer.onDropped(this, held, this.#link === undefined ? 'not-connected' : 'too-large');
  }
}

/**
 * True if the operator has removed the `queueMax` limit, and so prefers backpressure on publishers to dropped messages.
 */
export function isLossless({ queueMax }: SessionLimits): boolean {
  return queueMax >= Number.MAX_SAFE_INTEGER;
}

/**
 * Highest packet identifier of a session. Higher ones are reserved for messages that a connection sends outside its
 * session.
 */
export const packetIdMax = 0xfeff;
/** Largest payload that may be sent beyond `receiveMax`. */
const aheadBytesMax = 4096;

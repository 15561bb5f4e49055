import { SmallMap } from '../../../base/collections/small-map.ts';
import type { MonotonicMs } from '../../../base/clock.ts';
import { Delivery } from './delivery.ts';
import type { Message } from '../../../io/mqtt/machine/message.ts';
import { codes } from '../../../io/mqtt/machine/reason-codes.ts';
import type { ClientSession, DropReason, SessionLink, Subscription } from './session.ts';
import type { SendNotice } from './slot/commands.ts';

/** Callbacks with which a remote session reaches its slot and its node. */
export interface RemoteSessionEffects {
  /**
   * Forwards an acknowledgement to the slot. `mayWait` means that it can be delayed, because the slot can send further
   * messages without it.
   */
  acknowledge(packet: 'puback' | 'pubrec' | 'pubcomp', packetId: number, code: number, mayWait?: boolean): void;
  mayRead(topic: string, publisher?: string): boolean;
  onDropped(why: DropReason, topic?: string): void;
}

/**
 * The proxy of a persistent MQTT session on the node of its connection. The session itself, with its queue, is stored
 * in a _slot_: a partition of the cluster's sessions, which any node may own. The slot decides what is sent at QoS 1
 * and 2, and sends each packet here as a `SendNotice`.
 *
 * This class forwards each packet to the client once, and relays the acknowledgements. It detects duplicates by
 * `place`, a number that increases with each message of the session.
 */
export class RemoteSession implements ClientSession {
  readonly clientId: string;
  readonly subscriptions: SmallMap<string, Subscription> = new SmallMap();
  expiryMs = 0;
  /** Number of messages in flight from this node to the session's queue in the slot. */
  forwardedToSlotCount = 0;
  readonly #effects: RemoteSessionEffects;
  /**
   * The acknowledgement that is expected from the client, by packet identifier. `none` means that the client waits for
   * PUBREL.
   */
  readonly #expectedAcks = new Map<
    number,
    { readonly place: number; packet: 'puback' | 'pubrec' | 'none' | 'pubcomp' }
  >();
  /**
   * Packets from the slot that wait for capacity of the client. The slot sends at most four times the client's Receive
   * Maximum.
   */
  readonly #buffered: { readonly notice: SendNotice; readonly message: Message | undefined }[] = [];
  /** Packet identifiers of the client's QoS 2 messages that await PUBREL. */
  #incoming: Set<number> | undefined;
  /** The highest `place` received from the slot. A notice at or below it is a duplicate or a PUBREL. */
  #lastSequence = 0;
  /** The highest `place` up to which no message was unacknowledged at the last `onCheck`. */
  #settledPlace = 0;
  /**
   * Number of acknowledgements sent with `mayWait` since the last urgent one. The slot may still count their messages
   * as in flight.
   */
  #delayedAckCount = 0;
  #link: SessionLink | undefined;

  constructor(clientId: string, effects: RemoteSessionEffects) {
    this.clientId = clientId;
    this.#effects = effects;
  }

  get isReady(): boolean {
    return this.#link?.isFull === false && this.sentCount + this.queuedCount < this.#link.receiveMax;
  }

  get sentCount(): number {
    return this.#expectedAcks.size;
  }

  get queuedCount(): number {
    return this.#buffered.length + this.forwardedToSlotCount;
  }

  attach(link: SessionLink): void {
    this.#link = link;
    this.proceed();
  }

  detach(): void {
    this.#link = undefined;
  }

  /**
   * Delivers a message at QoS 0. Messages at QoS 1 and 2 are ignored here, because the publisher's node also sends them
   * to the slot, from which they arrive through `onSend`.
   */
  deliver(delivery: Delivery, _now: MonotonicMs): void {
    const link = this.#link;
    if (delivery.qos > 0 || link === undefined) return;
    if (link.isFull) this.#effects.onDropped('not-reading', delivery.message.topic);
    else if (!link.publish(delivery, false)) this.#effects.onDropped('too-large', delivery.message.topic);
  }

  /**
   * Called before this node sends `check`, which makes the slot resend what is in flight. The slot applies all earlier
   * acknowledgements first, so it has no reason to resend their messages.
   */
  onCheck(): void {
    let settled = this.#lastSequence;
    for (const { place } of this.#expectedAcks.values()) settled = Math.min(settled, place - 1);
    for (const { notice } of this.#buffered) settled = Math.min(settled, notice.place - 1);
    this.#settledPlace = settled;
  }

  /**
   * True if the slot waits for an acknowledgement that this connection will never send. That happens when a merge
   * restores a message that an owner on the other side of a partition has sent in vain. It looks like a duplicate, and
   * would use up the client's Receive Maximum for as long as the connection lasts.
   */
  isStranded({ dup, place }: SendNotice): boolean {
    return dup && place <= this.#settledPlace;
  }

  /**
   * Handles a packet from the slot: a PUBLISH, or a PUBREL if `message` is undefined. A new owner of the slot resends
   * everything that is in flight.
   */
  onSend(notice: SendNotice, message: Message | undefined): void {
    // `previous` is the `place` of the packet before this one. If that never arrived, packets were lost while the
    // slot's owner considered this node dead. The slot resends them all after this node next reports its connections.
    if (notice.previous > this.#lastSequence) return;
    if (notice.place > this.#lastSequence) {
      this.#lastSequence = notice.place;
      this.#buffered.push({ notice, message });
      this.proceed();
      return;
    }
    // Not a new message. The only case to handle is the PUBREL for a PUBREC that the slot has now stored.
    const expected = this.#expectedAcks.get(notice.packetId);
    if (message !== undefined || expected?.place !== notice.place || expected.packet !== 'none') return;
    expected.packet = 'pubcomp';
    this.#link?.release(notice.packetId);
  }

  proceed(): void {
    while (this.#link?.isFull === false && this.#expectedAcks.size < this.#link.receiveMax) {
      const next = this.#buffered.shift();
      if (next === undefined) return;
      this.#send(next.notice, next.message, this.#link);
    }
  }

  onPuback(packetId: number, code: number): boolean {
    return this.#acknowledge('puback', packetId, code);
  }

  /** A repeated PUBREC is not forwarded to the slot. It gets the PUBREL again if that was already sent. */
  onPubrec(packetId: number, code: number): boolean {
    const expected = this.#expectedAcks.get(packetId)?.packet;
    if (expected === 'pubcomp') this.#link?.release(packetId);
    return expected === 'pubcomp' || expected === 'none' || this.#acknowledge('pubrec', packetId, code);
  }

  onPubcomp(packetId: number): boolean {
    return this.#acknowledge('pubcomp', packetId, 0);
  }

  hasSent(packetId: number): boolean {
    return this.#expectedAcks.has(packetId);
  }

  /** Checks only the identifiers that were received on this connection. The slot has the complete set. */
  hasIncoming(packetId: number): boolean {
    return this.#incoming?.has(packetId) === true;
  }

  openIncoming(packetId: number): void {
    (this.#incoming ??= new Set()).add(packetId);
  }

  closeIncoming(packetId: number): boolean {
    return this.#incoming?.delete(packetId) === true;
  }

  #send({ packetId, place, terms, dup }: SendNotice, message: Message | undefined, link: SessionLink): void {
    if (message === undefined) {
      this.#expectedAcks.set(packetId, { place, packet: 'pubcomp' });
      link.release(packetId);
      return;
    }
    const packet = terms.qos === 2 ? 'pubrec' : 'puback';
    const delivery = new Delivery(message, terms.qos, terms);
    delivery.packetId = terms.qos === 0 ? 0 : packetId;
    const { topic, publisher } = message;
    const isAllowed = this.#effects.mayRead(topic, publisher);
    // The slot keeps a queued QoS 0 message until it is acknowledged. A client never does that, so this node does. If
    // the slot resends one (`dup`), it is only acknowledged, because QoS 0 means at most once.
    if (isAllowed && ((terms.qos === 0 && dup) || link.publish(delivery, dup))) {
      if (terms.qos === 0) this.#effects.acknowledge(packet, packetId, codes.success);
      else this.#expectedAcks.set(packetId, { place, packet });
      return;
    }
    if (isAllowed) this.#effects.onDropped('too-large', topic);
    // With a publisher, `mayRead` also withholds a device's own messages from it. If that was the only reason, the
    // message is not reported as dropped.
    else if (!this.#effects.mayRead(topic)) this.#effects.onDropped('not-allowed', topic);
    this.#effects.acknowledge(packet, packetId, codes.unspecified);
  }

  #acknowledge(packet: 'puback' | 'pubrec' | 'pubcomp', packetId: number, code: number): boolean {
    const expected = this.#expectedAcks.get(packetId);
    if (expected?.packet !== packet) return false;
    // PUBREL waits until the slot has stored the PUBREC. Otherwise a new owner could send the message a second time.
    if (packet === 'pubrec' && code < 0x80) expected.packet = 'none';
    else this.#expectedAcks.delete(packetId);
    if (code >= 0x80) this.#effects.onDropped('refused');
    // A PUBACK may be delayed for batching while at most half of the client's Receive Maximum is in use.
    const inFlightCount = this.#delayedAckCount + this.#expectedAcks.size + this.#buffered.length + 1;
    const mayWait = packet === 'puback' && 2 * inFlightCount <= (this.#link?.receiveMax ?? 0);
    this.#delayedAckCount = mayWait ? this.#delayedAckCount + 1 : 0;
    this.#effects.acknowledge(packet, packetId, code, mayWait);
    this.proceed();
    return true;
  }
}

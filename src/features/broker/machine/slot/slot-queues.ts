/**
 * The message queues of persistent MQTT sessions. Client ids hash into slots, and the node that owns a slot keeps their
 * sessions in replicated records, so that queued messages survive the loss of a node. The slot's journal writes those
 * records. A client may be connected to another node, which sends commands to the slot and gets notices back, such as
 * `send` with a packet for the client.
 *
 * A delivery is one message for one session. Its `place` is its position in the queue: a stamp that follows the wall
 * time in microseconds, or 0 until the delivery is stored.
 */
import type { Sliced } from '../../../../base/time/slices.ts';
import { Delivery, type StoredMessage } from '../delivery.ts';
import type { Message } from '../../../../io/mqtt/machine/message.ts';
import type { DropReason, Session, SessionObserver } from '../session.ts';
import { encode } from './layout.ts';
import {
  type ClientRecord,
  type DeliveryRecord,
  type DeliveryTerms,
  keyPrefixes,
  type ClientRef,
  recordLayouts,
  type Serial,
} from './records.ts';
import type { SlotJournal } from './slot-journal.ts';
import { recordSteps, type SlotRecords } from './slot-records.ts';
import { bytesToMessage } from './stored-message.ts';
import type { Holding } from '../../../../cluster/access/usage.ts';

/** The in-memory state of a client id in a slot. */
export interface SlotClient {
  readonly clientId: string;
  record: ClientRecord;
  /** The stored session. A clean session has one here only for its shared subscriptions. */
  session: Session | undefined;
  /** Accounts the client's memory to the quota of its user. */
  readonly holding: Holding | undefined;
}

/**
 * Returns the client that a loaded record belongs to. Returns `undefined` if the client is gone or now has another
 * user, as can happen when the two sides of a partition are merged.
 */
export function findClientOf(
  clients: ReadonlyMap<string, SlotClient>,
  { clientId, account }: ClientRef,
): SlotClient | undefined {
  const client = clients.get(clientId);
  return client === undefined || isOtherAccount(client.record.account, account) ? undefined : client;
}

/** True if both users are verified and they differ. `undefined` stands for a user that was not verified. */
export function isOtherAccount(left: string | undefined, right: string | undefined): boolean {
  return left !== undefined && right !== undefined && left !== right;
}

/**
 * Stores the queues of the sessions in a slot. It observes each `Session`, and writes its changes to the journal. It
 * also attaches sessions to their connections, and turns their packets into `send` notices.
 *
 * A message is stored once, with a small delivery record for each session that waits for it. The message's record is
 * reference counted, and deleted when the last reference is removed.
 *
 * A delivery has a packet identifier while it is in flight, and 0 otherwise. The identifier is valid only for the
 * connection that its record names (`sentOn`). On load, a delivery that was sent on another connection returns to the
 * queue. It is dropped if it was _released_, that is, the client has confirmed it at QoS 2 and only PUBREL and PUBCOMP
 * remain.
 */
export class SlotQueues implements SessionObserver {
  readonly #journal: SlotJournal;
  readonly #clients: ReadonlyMap<string, SlotClient>;
  /**
   * Reference count of each stored message, by id: its deliveries, and the calls of `hold` that keep it for sessions
   * that are missing during a partition.
   */
  readonly #refCounts = new Map<string, number>();

  constructor(journal: SlotJournal, clients: ReadonlyMap<string, SlotClient>) {
    this.#journal = journal;
    this.#clients = clients;
  }

  /** True if the slot refuses a message rather than drop it for lack of memory. */
  get isDurable(): boolean {
    return this.#journal.host.isDurable?.() === true;
  }

  /**
   * True if the acknowledgement of a published message must be withheld, so that its publisher resends it. That is the
   * case when the receiving session is out of memory capacity, and the publisher's broker did not learn that in time to
   * refuse the message itself. An empty `publisher` means that no MQTT client sent the message.
   *
   * `serial` identifies the command by its source and a growing number. If the response is lost, the broker resends the
   * command, and the slot does not apply that duplicate. The slot therefore stores the last withheld command of each
   * source, so that it also withholds every duplicate up to that one.
   */
  mustWithhold(clientId: string, { publisher }: Message, { qos }: DeliveryTerms, serial: Serial): boolean {
    if (qos === 0 || publisher === '' || !this.isDurable) return false;
    const journal = this.#journal;
    if (journal.hasSeen(serial)) return journal.hasSeen(toWithheld(serial));
    const holding = this.#clients.get(clientId)?.holding;
    if (holding?.usage.hasExhaustedReserve(holding.payer.owner) !== true) return false;
    journal.markSeen(toWithheld(serial));
    return true;
  }

  /**
   * Restores the queues and the unreleased QoS 2 identifiers of the sessions, and deletes orphaned records. `stored`
   * has the encoded messages by id.
   */
  *load(records: SlotRecords, stored: ReadonlyMap<string, Uint8Array>): Sliced<void> {
    const journal = this.#journal;
    const messages = new Map<string, { readonly message: Message; readonly stored: StoredMessage }>();
    for (const [id, bytes] of stored) {
      const message = bytesToMessage(bytes, 0);
      if (message !== undefined) messages.set(id, { message, stored: { id, bytes } });
      // `isSliceUsedUp` counts the work done, and is true when this time slice is used up.
      if (records.isSliceUsedUp(recordSteps)) yield;
    }
    yield* journal.readInOrder(records, 'delivery', recordLayouts.delivery, (record, key) => {
      const found = messages.get(record.messageId);
      if (found === undefined && stored.has(record.messageId)) {
        journal.host.onUnreadable('a queued message', record.clientId);
      }
      if (found === undefined || !this.#restore(record, found.message, found.stored)) {
        journal.write(keyPrefixes.delivery + key, undefined);
      }
    });
    for (const id of messages.keys()) {
      if (!this.#refCounts.has(id)) journal.write(keyPrefixes.message + id, undefined);
      if (records.isSliceUsedUp()) yield;
    }
    yield* journal.read(records, 'incoming', recordLayouts.incoming, ({ connection, packetIds }, clientId) => {
      const client = this.#clients.get(clientId);
      if (client?.record.connection.id === connection) client.session?.restore([], packetIds);
      else journal.write(keyPrefixes.incoming + clientId, undefined);
    });
  }

  deliver(session: Session, message: Message, stored: StoredMessage, terms: DeliveryTerms): void {
    const delivery = new Delivery(message, terms.qos, terms);
    delivery.stored = stored;
    session.deliver(delivery, this.#journal.expiryNow);
  }

  /**
   * Adds a reference to a message, and stores the message if this is the first one. `release` removes the reference.
   */
  hold({ id, bytes }: StoredMessage): void {
    if (this.#changeRefCount(id, 1) === 1) this.#journal.write(keyPrefixes.message + id, bytes);
  }

  /** Like `hold`, for a message that is already stored. */
  restoreHold(id: string): void {
    this.#changeRefCount(id, 1);
  }

  release(id: string): void {
    if (this.#changeRefCount(id, -1) === 0) this.#journal.write(keyPrefixes.message + id, undefined);
  }

  /** Sends the messages of a stored session to its connection, beginning with those in flight. */
  attach({ session, record }: SlotClient): void {
    if (session === undefined || !record.isStored) return;
    const { id: connection, node, receiveMax } = record.connection;
    // The highest `place` sent so far. The client's node uses it to detect a lost notice.
    let previous = 0;
    const send = (terms: Delivery, dup: boolean, message: Uint8Array | undefined): true => {
      const { place, packetId } = terms;
      this.#journal.notify(node, { kind: 'send', connection, place, previous, packetId, dup, terms, message });
      previous = Math.max(previous, place);
      return true;
    };
    this.dropOld(session);
    session.attach(
      {
        receiveMax,
        // Messages beyond `receiveMax` that the client's node may buffer. Each batch from the queue waits for
        // replication and the disk, so sending ahead drains a long queue faster.
        aheadMax: Math.min(3 * receiveMax, 192),
        isFull: false,
        publish: (delivery, dup) => send(delivery, dup, delivery.stored?.bytes),
        release: (packetId) => {
          const delivery = session.findSent(packetId);
          if (delivery !== undefined) send(delivery, false, undefined);
        },
      },
      this.#journal.expiryNow,
    );
  }

  /**
   * Called when the session has a new connection. Rewrites its records, so that their packet identifiers are valid for
   * that connection.
   */
  renew(session: Session): void {
    for (const delivery of session.deliveries()) {
      // The deliveries in flight come first, so none of the remaining ones has a packet identifier.
      if (delivery.packetId === 0) break;
      this.#write(session, delivery);
    }
    if (session.incomingCount > 0) this.onIncoming(session);
  }

  /** Drops the waiting messages that have expired or are older than `queueAgeMaxMs`. */
  dropOld(session: Session): void {
    const journal = this.#journal;
    const { now, host } = journal;
    const oldestStampAllowed = (now - host.limits.queueAgeMaxMs) * 1000;
    session.dropWaiting(({ place, message }) => {
      const sinceMs = place / 1000;
      // `isOver` confirms that the age limit has passed even when the uncertainty of the clock is allowed for.
      if (place < oldestStampAllowed && journal.isOver(sinceMs, sinceMs + host.limits.queueAgeMaxMs)) return true;
      return journal.hasExpired(message);
    });
  }

  /** Deletes the records of a session that has ended. */
  clear(session: Session): void {
    for (const delivery of session.deliveries()) this.onEnded(session, delivery);
    if (session.incomingCount > 0) this.#journal.write(keyPrefixes.incoming + session.clientId, undefined);
  }

  /** True if a message that looks expired may not be, given the uncertainty of the clock. */
  isExpiryUncertain({ message }: Delivery): boolean {
    return !this.#journal.hasExpired(message);
  }

  /** Called when a delivery is added, sent or released. */
  onDelivery(session: Session, delivery: Delivery): void {
    const { stored, place, isReleased } = delivery;
    if (stored === undefined) return;
    if (place === 0) this.hold(stored);
    if (!isReleased) delivery.place = this.#journal.nextStamp();
    this.#write(session, delivery);
  }

  /** Called when a delivery leaves its session. */
  onEnded({ clientId }: Session, { stored }: Delivery): void {
    if (stored === undefined) return;
    this.#journal.write(deliveryKey(stored.id, clientId), undefined);
    this.release(stored.id);
  }

  /** Stores the packet identifiers of the client's own QoS 2 messages that still await PUBREL. */
  onIncoming(session: Session): void {
    const connection = this.#clients.get(session.clientId)?.record.connection.id ?? '';
    const packetIds = session.incomingIds();
    const value = packetIds.length === 0 ? undefined : encode(recordLayouts.incoming, { connection, packetIds });
    this.#journal.write(keyPrefixes.incoming + session.clientId, value);
  }

  onDropped({ clientId }: Session, { message }: Delivery, why: DropReason): void {
    // Refusals by the client or its node are counted on that node.
    if (why !== 'refused') this.#journal.host.onDropped(why, clientId, message.topic);
  }

  /** Returns a loaded delivery to its session. Returns false if its record is obsolete. */
  #restore(record: DeliveryRecord, message: Message, stored: StoredMessage): boolean {
    const client = findClientOf(this.#clients, record);
    if (client?.session === undefined || !client.record.isStored) return false;
    // A message that was in flight on the other side of a partition returns to the queue, unless the client already has
    // it.
    const isInFlight =
      record.sentOn === client.record.connection.id && client.session.findSent(record.packetId) === undefined;
    if (record.isReleased && !isInFlight) return false;
    const delivery = new Delivery(message, record.qos, record);
    delivery.stored = stored;
    delivery.place = record.place;
    delivery.packetId = isInFlight ? record.packetId : 0;
    delivery.isReleased = record.isReleased;
    this.#changeRefCount(stored.id, 1);
    client.session.restore([delivery], []);
    return true;
  }

  #write({ clientId }: Session, delivery: Delivery): void {
    const { qos, retain, subscriptionIds, shared, place, packetId, isReleased, stored } = delivery;
    const client = this.#clients.get(clientId)?.record;
    if (client === undefined || stored === undefined) return;
    const sentOn = packetId === 0 ? '' : client.connection.id;
    const record = {
      clientId,
      account: client.account,
      qos,
      retain,
      subscriptionIds,
      shared,
      messageId: stored.id,
      place,
      packetId,
      isReleased,
      sentOn,
    };
    this.#journal.write(deliveryKey(stored.id, clientId), encode(recordLayouts.delivery, record));
  }

  #changeRefCount(id: string, change: 1 | -1): number {
    const count = (this.#refCounts.get(id) ?? 0) + change;
    if (count === 0) this.#refCounts.delete(id);
    else this.#refCounts.set(id, count);
    return count;
  }
}

/** NUL is a safe separator, because MQTT strings cannot contain it. */
function deliveryKey(messageId: string, clientId: string): string {
  return `${keyPrefixes.delivery}${clientId}\0${messageId}`;
}

/**
 * The serial under which a withheld command is stored. It looks like the last command of an ordinary source, so that
 * its record is read and cleaned up in the same way.
 */
function toWithheld({ source, number }: Serial): Serial {
  return { source: `${source} withheld`, number };
}

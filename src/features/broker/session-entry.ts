/**
 * The interface through which a connected MQTT client publishes and subscribes.
 *
 * Client ids are hashed into _slots_. The node that owns a slot, often not this one, stores the persistent sessions of
 * its ids, and other nodes change them by sending it commands through their `outbox`. A _sink_ is a stream, rule or
 * bridge that must have a message before it is acknowledged. An `Outcome` is the reason code for the acknowledgement,
 * or a promise of it; `codes.busy` makes the client resend.
 */
import { after, type Clock } from '../../base/clock.ts';
import { Delivery } from './machine/delivery.ts';
import type { SenderPace } from '../../state/sinks/api.ts';
import type { Message, MessageFields } from '../../io/mqtt/machine/message.ts';
import { codes } from '../../io/mqtt/machine/reason-codes.ts';
import { RemoteSession } from './machine/remote-session.ts';
import { Session, type SessionObserver, type Subscription } from './machine/session.ts';
import type { SlotResponse, ConnectionRef, OpenCommand } from './machine/slot/commands.ts';
import { countRelease, toMessageId } from './machine/slot/packet-uses.ts';
import { toEnvelope } from './machine/slot/slot-delayed.ts';
import type { DeliveryTerms, PacketUses, PlainSubscription } from './machine/slot/records.ts';
import type { BrokerCounters } from './broker-counters.ts';
import type { ClientReports } from './client-reports.ts';
import type { ResolvedBrokerLimits } from './options.ts';
import { type BusRoutes, unslicedFiltersMax } from './bus-routes.ts';
import type { ClientEvents } from './client-events.ts';
import type { BrokerCluster } from './cluster/broker-cluster.ts';
import { repairLatePresence } from './cluster/late-presence.ts';
import { findTopic } from './machine/slot/stored-message.ts';
import type { Outcome } from './cluster/outcome.ts';
import { responseToCode } from './cluster/slot-outbox.ts';
import { findFilterCost } from '../../cluster/access/machine/quotas.ts';
import type { Holding } from '../../cluster/access/usage.ts';
import type { LastTopic, NoSubscriberCheck } from './no-subscriber-check.ts';

/** The client of a session. */
export interface SessionClient {
  /** Accounts the connection's resources to its user. */
  readonly holding: Holding;
  /**
   * Whether the client may receive a message on this topic. With `publisher`, it also returns false for a device's own
   * message.
   */
  mayRead(topic: string, publisher?: string): boolean;
  close(code: number, why: string): void;
  /** Called when the session may have capacity for more messages. */
  onDrain(): void;
}

export interface SessionDeps {
  readonly clock: Clock;
  readonly limits: ResolvedBrokerLimits;
  readonly counters: BrokerCounters;
  readonly reports: ClientReports;
  readonly observer: SessionObserver;
  readonly cluster: BrokerCluster;
  readonly busRoutes: BusRoutes;
  readonly events: ClientEvents;
  /** Detects messages that nobody would receive, so that they skip routing. */
  readonly noSubscriberCheck: NoSubscriberCheck | undefined;
  /** True if the acknowledgement of a persistent session's QoS 2 message also waits for its sinks. */
  readonly qos2AwaitsSinks: () => boolean;
  /** Decides whether a client's messages may wait briefly to be batched on their way to the sinks. */
  readonly batching: Pick<SenderPace, 'hurry'>;
  /** Publishes a client's message. `level` is the client's protocol level. */
  readonly publish: (message: Message, level: number) => Outcome;
  /** Passes a message of the shared subscription `shared` to a member whose client id is not in `tried`. */
  readonly passToOtherMember: (shared: string, message: Message, tried: readonly string[]) => void;
}

/** What a connected client uses of its session. The sessions of an MQTT gateway have only this. */
export type ConnectionSession = Omit<SessionEntry, keyof LastTopic | 'restore' | 'recordAgain'>;

/**
 * The session of one connection on this node. `BrokerSessions` creates it when the slot has accepted the connection,
 * and calls `end` when the connection closes.
 *
 * It hides where the session's state is:
 * - A clean session is a local `Session`. Its slot records only the connection, the will and the shared subscriptions.
 * - A persistent session (`isStored`) is in its slot. This class sends its subscriptions, acknowledgements and QoS 2
 *   messages there as commands, and a `RemoteSession` relays the slot's deliveries.
 *
 * In both cases, non-shared subscriptions are also registered with `BusRoutes`. If the slot cannot store a change of
 * the subscriptions, the client is disconnected.
 */
export class SessionEntry implements ConnectionRef, LastTopic {
  readonly clientId: string;
  readonly connection: string;
  readonly session: Session | RemoteSession;
  /** The Session Present flag of CONNACK. */
  readonly isSessionPresent: boolean;
  /** With `lastRevision` and `hasNoReceivers`, the last result that `NoSubscriberCheck` cached for this client. */
  lastTopic: string | undefined = undefined;
  lastRevision = -1;
  hasNoReceivers = false;
  readonly #deps: SessionDeps;
  readonly #openCommand: OpenCommand;
  readonly #client: SessionClient;
  /**
   * Counts how often each packet identifier was reused, from which `findMessageId` derives ids. Only set for a
   * persistent session in a cluster with strict replication.
   */
  #packetIdUses: PacketUses | undefined;
  #hasEnded = false;
  /** Number of shared subscriptions. */
  #groupCount = 0;
  /** New subscriptions whose `subscribed` event has not been published yet. */
  #unannounced: Subscription[] | undefined;

  constructor(
    deps: SessionDeps,
    openCommand: OpenCommand,
    client: SessionClient,
    opened: Extract<SlotResponse, { kind: 'opened' }>,
  ) {
    this.#deps = deps;
    this.#openCommand = openCommand;
    this.#client = client;
    this.clientId = openCommand.clientId;
    this.connection = openCommand.connection.id;
    this.isSessionPresent = opened.isSessionPresent;
    this.#packetIdUses = opened.packetIdUses;
    this.session = opened.isStored
      ? this.#createRemote()
      : new Session(this.clientId, deps.observer, deps.limits, client.holding);
    this.session.expiryMs = openCommand.expiryMs;
    for (const subscription of opened.subscriptions) this.restore(subscription);
  }

  /** Restores a subscription that the slot already has. */
  restore(subscription: PlainSubscription): void {
    const client = this.#client;
    void this.#add({ ...subscription, mayRead: (topic, publisher) => client.mayRead(topic, publisher) });
  }

  get isStored(): boolean {
    return this.session instanceof RemoteSession;
  }

  /** Whether the session has a shared subscription. */
  get hasGroups(): boolean {
    return this.#groupCount > 0;
  }

  /** Publishes a message of the client. */
  publish(message: Message, packetId: number): Outcome {
    const { cluster, busRoutes, noSubscriberCheck: unheard, publish } = this.#deps;
    // While nodes with sessions are unreachable, the slots buffer messages for those sessions. If such a buffer is
    // full, no message may be acknowledged.
    if (message.qos > 0 && cluster.held.isCrowded) return codes.busy;
    if (message.qos < 2 || !this.isStored) {
      if (unheard?.hasNoSubscribers(message, this) === true) return codes.noSubscribers;
      const {
        connection: { level },
        will,
      } = this.#openCommand;
      const outcome = publish(message, level);
      if (message.retain && will !== undefined && findTopic(will.message) === message.topic) {
        void repairLatePresence(cluster, this.#deps.clock, message);
      }
      return outcome;
    }
    const refusal = cluster.outbox.isFull ? codes.busy : busRoutes.findRefusal(message);
    if (refusal !== undefined) return refusal;
    const { clientId, connection } = this;
    return cluster
      .request(clientId, { kind: 'receive', clientId, connection, packetId, message: cluster.toBytes(message) })
      .then((response) => this.#awaitSinks(responseToCode(response)));
  }

  /**
   * Returns a deduplication id for the QoS 2 message with this packet identifier, which is the same for its
   * retransmissions. Returns `undefined` unless the session is persistent and replication is strict.
   */
  findMessageId(qos: number, packetId: number): string | undefined {
    return qos === 2 && this.#packetIdUses !== undefined ? toMessageId(this.#packetIdUses, packetId) : undefined;
  }

  /**
   * Whether messages on this topic from the quota owner `owner` must not be acknowledged now, because a persistent
   * session that subscribes to it is out of capacity on its node.
   */
  isHeld(topic: string, owner: string): boolean {
    return this.#deps.cluster.held.has(topic, owner);
  }

  /** Stores a delayed message in the client's slot, which publishes it later. A synchronous result is a refusal. */
  delay(message: Message, delayMs: number, packetId: number): Outcome {
    const { cluster, busRoutes, clock, limits } = this.#deps;
    const { clientId, connection } = this;
    const refusal = cluster.outbox.isFull ? codes.busy : busRoutes.findRefusal(message);
    if (refusal !== undefined) return refusal;
    if (message.payload.length > Math.min(limits.delayedBytesMax / 2, delayedPayloadMax)) return codes.implementation;
    // The message expiry counts from the time of publication.
    const fields: MessageFields = message;
    const expiresAt = fields.expiresAt === undefined ? undefined : after(fields.expiresAt, delayMs);
    const inner = cluster.toBytes({ ...fields, expiresAt });
    // The envelope is a message that wraps the delayed one with its due time. The slot stores it like a retained
    // message.
    const envelope = cluster.toBytes(
      toEnvelope(inner, clock.wallMs() + delayMs, cluster.nextId(), this.#openCommand.account),
    );
    const request = cluster.request(
      clientId,
      message.qos === 2 && this.isStored
        ? { kind: 'receive', clientId, connection, packetId, message: envelope }
        : { kind: 'retain', message: envelope, job: undefined },
    );
    // `quota` means that too many delayed messages are stored, which is temporary. MQTT 3.1.1 has no reason codes, so
    // its client gets no acknowledgement instead, and resends.
    const cannotRefuse = this.#openCommand.connection.level < 5;
    return request.then(responseToCode).then((code) => (code === codes.quota && cannotRefuse ? codes.busy : code));
  }

  /** Whether a message on this topic may be queued for a persistent session. */
  mayBeQueued(topic: string): boolean {
    const { cluster, clock } = this.#deps;
    return cluster.findSlots(topic, clock.now()).length > 0;
  }

  /** Handles PUBREL. The outcome is the reason code for PUBCOMP. */
  release(packetId: number): Outcome {
    const isKnown = this.session.closeIncoming(packetId);
    if (!this.isStored) return isKnown ? codes.success : codes.packetIdUnknown;
    return this.#releaseInSlot(packetId);
  }

  /**
   * Frees the packet identifier of a refused QoS 2 message in the slot, which would otherwise treat the next message
   * with it as a duplicate. Resolves with `code` or `busy`.
   */
  async refuse(packetId: number, code: number): Promise<number> {
    return (await this.#releaseInSlot(packetId)) === codes.busy ? codes.busy : code;
  }

  #releaseInSlot(packetId: number): Outcome {
    const { clientId, connection } = this;
    const { cluster } = this.#deps;
    if (cluster.outbox.isFull) return codes.busy;
    this.#packetIdUses &&= countRelease(this.#packetIdUses, packetId);
    const released = cluster.request(clientId, { kind: 'release', clientId, connection, packetId });
    return released.then(responseToCode);
  }

  /**
   * Adds a subscription. Resolves when its messages can arrive from every node, or returns `undefined` if they already
   * can. If it cannot be stored, the client is disconnected. With `mayWait`, its route is broadcast with a batch.
   */
  subscribe(subscription: Subscription, mayWait = false): Promise<unknown> | undefined {
    const busSubscribed = this.#add(subscription);
    (this.#unannounced ??= []).push(subscription);
    return this.isStored || subscription.group !== undefined
      ? Promise.all([busSubscribed, this.#store(subscription, mayWait)])
      : busSubscribed;
  }

  /** Resolves with the next batch of broadcasts, or returns `undefined` if there is no need to wait. */
  joinBatch(): Promise<void> | undefined {
    return this.#deps.cluster.batches.join();
  }

  get unannouncedCount(): number {
    return this.#unannounced?.length ?? 0;
  }

  /**
   * Sends the client's messages to their sinks now, instead of waiting for a batch. Used when delivery to the
   * subscribers waits for their outcome.
   */
  flushBatch(): void {
    this.#deps.batching.hurry(this.session.clientId);
  }

  /**
   * Publishes the `subscribed` event for up to `max` new subscriptions. Programs react to the event by sending
   * messages, so, like the SUBACK, it must wait until the subscription is in effect.
   */
  publishSubscribedEvents(max = Infinity): void {
    const subscriptions = this.#unannounced?.splice(0, max) ?? [];
    if (this.#unannounced?.length === 0) this.#unannounced = undefined;
    for (const { text, qos } of subscriptions) {
      this.#deps.events.publish('subscribed', this.#openCommand, { filter: text, qos });
    }
  }

  /**
   * Removes a subscription. Resolves when the slot has stored that, or returns `undefined` if there is nothing to
   * store.
   */
  unsubscribe(text: string): Promise<unknown> | undefined {
    const { clientId, connection } = this;
    const subscription = this.session.subscriptions.get(text);
    if (subscription === undefined) return undefined;
    this.#remove(subscription);
    this.#deps.events.publish('unsubscribed', this.#openCommand, { filter: text });
    if (!this.isStored && subscription.group === undefined) return undefined;
    return this.#confirm(this.#deps.cluster.request(clientId, { kind: 'unsubscribe', clientId, connection, text }));
  }

  /**
   * Delivers a message that the session's slot does not have yet. At QoS 1 or 2, a persistent session queues it in the
   * slot first.
   */
  give(message: Message, terms: DeliveryTerms): void {
    const { cluster, clock } = this.#deps;
    const { session, clientId } = this;
    if (terms.qos === 0 || session instanceof Session) {
      session.deliver(new Delivery(message, terms.qos, terms), clock.now());
      return;
    }
    // `forwardedToSlotCount` counts the messages sent to the slot this way, for backpressure. The first one starts the
    // polling that reduces the count again.
    session.forwardedToSlotCount += 1;
    const command = { kind: 'give', clientId, terms, message: cluster.toBytes(message), job: undefined } as const;
    cluster.outbox.post([cluster.slotOf(clientId)], command);
    if (session.forwardedToSlotCount === 1) clock.afterTurn(() => void this.#awaitShortQueue(session));
  }

  /**
   * Called when the slot has lost its record of this connection. A clean session is recorded again. The client of a
   * persistent one is disconnected, so that it notices the loss.
   */
  recordAgain(): void {
    if (this.isStored) {
      this.#client.close(codes.unspecified, 'its session cannot be reached');
      return;
    }
    void this.#confirm(this.#deps.cluster.request(this.clientId, { ...this.#openCommand, start: 'reregister' }));
    for (const subscription of this.session.subscriptions.values()) {
      if (subscription.group !== undefined) void this.#store(subscription);
    }
  }

  /**
   * Called when the connection has ended. Undelivered messages of shared subscriptions in a clean session go to other
   * members.
   */
  end(): void {
    const { session } = this;
    this.#hasEnded = true;
    session.detach();
    // Very many subscriptions are removed in bulk, which leaves nothing for the loop below.
    if (session.subscriptions.size > unslicedFiltersMax) this.#removeAll();
    for (const subscription of session.subscriptions.values()) this.#remove(subscription);
    if (session instanceof RemoteSession) return;
    for (const { shared = '', message } of session.takeShared(() => true)) {
      this.#deps.passToOtherMember(shared, message, [this.clientId]);
    }
  }

  /** Waits for the sinks if that is configured. A code from 0x80 up is an MQTT failure, which needs no wait. */
  #awaitSinks(code: number): Outcome {
    const { cluster, qos2AwaitsSinks: awaitsJobs } = this.#deps;
    if (code >= 0x80 || !awaitsJobs()) return code;
    return new Promise((resolve) => {
      cluster.receipts.wait(this.clientId, (isDone) => resolve(isDone ? code : codes.busy));
    });
  }

  /**
   * Applies backpressure to the callers of `give`, such as the sender of retained messages. The slot accepts messages
   * much faster than the client reads them, so its queue would overflow. The messages therefore count as pending, which
   * makes the session not ready, until a poll shows that the queue in the slot is short.
   */
  async #awaitShortQueue(session: RemoteSession): Promise<void> {
    const { cluster, clock, limits } = this.#deps;
    const { clientId } = this;
    const count = session.forwardedToSlotCount;
    const response = await cluster.request(clientId, { kind: 'list', clientId });
    if (this.#hasEnded) return;
    if (
      response.kind !== 'clients' ||
      (response.clients[0]?.queued ?? 0) > Math.min(limits.queueMax / 4, shortQueueMax)
    ) {
      clock.setTimer(after(clock.now(), spaceCheckMs), () => void this.#awaitShortQueue(session));
      return;
    }
    session.forwardedToSlotCount -= count;
    if (session.forwardedToSlotCount > 0) void this.#awaitShortQueue(session);
    this.#client.onDrain();
  }

  #add(subscription: Subscription): Promise<void> | undefined {
    const { session } = this;
    const isNew = !session.subscriptions.has(subscription.text);
    session.subscriptions.set(subscription.text, subscription);
    if (isNew && subscription.group !== undefined) this.#groupCount += 1;
    if (isNew && !this.isStored) this.#deps.counters.subscriptions += 1;
    // For a persistent session, the slot counts the filters, so only their memory is charged here.
    if (isNew) this.#client.holding.add('filters', this.isStored ? 0 : 1, findFilterCost(subscription.text));
    return subscription.group === undefined ? this.#deps.busRoutes.subscribe(session, subscription, isNew) : undefined;
  }

  #remove({ text, filter, group }: Subscription): void {
    this.session.subscriptions.delete(text);
    if (!this.isStored) this.#deps.counters.subscriptions -= 1;
    this.#client.holding.add('filters', this.isStored ? 0 : -1, -findFilterCost(text));
    if (group === undefined) this.#deps.busRoutes.unsubscribe(this.session, filter);
    else this.#groupCount -= 1;
  }

  #removeAll(): void {
    const { subscriptions } = this.session;
    const count = this.isStored ? 0 : subscriptions.size;
    let cost = 0;
    for (const text of subscriptions.keys()) cost += findFilterCost(text);
    subscriptions.clear();
    this.#groupCount = 0;
    this.#deps.counters.subscriptions -= count;
    this.#client.holding.add('filters', -count, -cost);
    this.#deps.busRoutes.unsubscribeAll(this.session);
  }

  #store(subscription: Subscription, mayWait = false): Promise<unknown> {
    const { clientId, connection } = this;
    return this.#confirm(
      this.#deps.cluster.request(clientId, { kind: 'subscribe', clientId, connection, subscription }),
      mayWait,
    );
  }

  /**
   * Waits for the slot's response, and disconnects the client if it is a refusal. If the response has a route, which is
   * the set of filters that the slot needs messages for, it also waits until every broker knows that route.
   */
  async #confirm(request: Promise<SlotResponse>, mayWait = false): Promise<unknown> {
    const response = await request;
    if (response.kind !== 'done') return undefined;
    if (response.code === codes.quota) {
      this.#client.close(codes.quota, 'the node of its session cannot store more');
    } else if (response.code >= 0x80) this.#client.close(codes.busy, 'its session could not be stored');
    else if (response.route !== undefined) {
      const batch = mayWait ? this.joinBatch() : undefined;
      if (batch !== undefined) await batch;
      return this.#deps.cluster.notices.broadcastRoute(response.route);
    }
    return undefined;
  }

  #createRemote(): RemoteSession {
    const { cluster, reports } = this.#deps;
    const { clientId, connection } = this;
    const slots = [cluster.slotOf(clientId)];
    return new RemoteSession(clientId, {
      acknowledge: (packet, packetId, code, mayWait) => {
        const command = { kind: 'acknowledge', clientId, connection, packet, packetId, code } as const;
        if (mayWait === true) cluster.outbox.postSoon(slots, command);
        else cluster.outbox.post(slots, command);
      },
      mayRead: (topic, publisher) => this.#client.mayRead(topic, publisher),
      onDropped: (why, topic) => reports.drop(why, clientId, topic),
    });
  }
}

const spaceCheckMs = 100;
/**
 * Upper bound of the queue length that `#awaitShortQueue` treats as short. A queue without a length limit may still
 * have a size limit.
 */
const shortQueueMax = 1000;
/** Maximum payload of a delayed message, so that it fits into one write of its slot with its envelope. */
const delayedPayloadMax = 7 * 1024 * 1024;

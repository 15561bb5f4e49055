import { after, type Clock } from '../../base/clock.js';
import { Delivery } from './machine/delivery.js';
import type { SenderPace } from '../../state/sinks/api.js';
import type { Message, MessageFields } from '../../io/mqtt/machine/message.js';
import { codes } from '../../io/mqtt/machine/reason-codes.js';
import { RemoteSession } from './machine/remote-session.js';
import { Session, type SessionObserver, type Subscription } from './machine/session.js';
import type { Answer, OfConnection, OpenCommand } from './machine/slot/commands.js';
import { countRelease, nameMessage } from './machine/slot/packet-uses.js';
import { toEnvelope } from './machine/slot/slot-delayed.js';
import type { DeliveryTerms, PacketUses, PlainSubscription } from './machine/slot/records.js';
import type { BrokerCounters } from './broker-counters.js';
import type { ClientReports } from './client-reports.js';
import type { ResolvedBrokerLimits } from './options.js';
import { type BusRoutes, fewFiltersMax } from './bus-routes.js';
import type { ClientEvents } from './client-events.js';
import type { BrokerCluster } from './cluster/broker-cluster.js';
import type { Outcome } from './cluster/outcome.js';
import { answerToCode } from './cluster/slot-outbox.js';
import { findFilterCost } from '../../cluster/access/machine/quotas.js';
import type { Holding } from '../../cluster/access/usage.js';
import type { LastTopic, UnheardTopics } from './unheard-topics.js';

/** The client of a session. */
export interface SessionClient {
  /** What its connection costs its user. */
  readonly holding: Holding;
  /** See `Subscription`. */
  mayRead(topic: string, publisher?: string): boolean;
  close(code: number, why: string): void;
  /** The session may have space for more messages. */
  onDrain(): void;
}

/** What all sessions of a node share. */
export interface SessionDeps {
  readonly clock: Clock;
  readonly limits: ResolvedBrokerLimits;
  readonly counters: BrokerCounters;
  readonly reports: ClientReports;
  readonly observer: SessionObserver;
  readonly cluster: BrokerCluster;
  readonly busRoutes: BusRoutes;
  readonly events: ClientEvents;
  readonly unheard: UnheardTopics | undefined;
  /** The acknowledgement of a stored QoS 2 message waits until its sinks have it too. */
  readonly awaitsJobs: boolean;
  readonly pace: SenderPace | undefined;
  /** `level` is that of the client's protocol. */
  readonly publish: (message: Message, level: number) => Outcome;
  /** Gives a message of a shared subscription to another member. */
  readonly share: (shared: string, message: Message, tried: readonly string[]) => void;
}

/** The session of one connection of this node. A clean session is here; a stored one is in its slot, and this class sends it the client's requests. */
export class SessionEntry implements OfConnection, LastTopic {
  readonly clientId: string;
  readonly connection: string;
  readonly session: Session | RemoteSession;
  readonly isPresent: boolean;
  lastTopic: string | undefined = undefined;
  lastRevision = -1;
  isUnheard = false;
  readonly #deps: SessionDeps;
  readonly #opening: OpenCommand;
  readonly #client: SessionClient;
  #uses: PacketUses | undefined;
  #hasEnded = false;
  #groupCount = 0;
  #unannounced: Subscription[] | undefined;

  constructor(
    deps: SessionDeps,
    opening: OpenCommand,
    client: SessionClient,
    opened: Extract<Answer, { kind: 'opened' }>,
  ) {
    this.#deps = deps;
    this.#opening = opening;
    this.#client = client;
    this.clientId = opening.clientId;
    this.connection = opening.connection.id;
    this.isPresent = opened.isPresent;
    this.#uses = opened.uses;
    this.session = opened.isStored
      ? this.#createRemote()
      : new Session(this.clientId, deps.observer, deps.limits, client.holding);
    this.session.expiryMs = opening.expiryMs;
    for (const subscription of opened.subscriptions) this.restore(subscription);
  }

  /** Takes a subscription that the slot has already. */
  restore(subscription: PlainSubscription): void {
    const client = this.#client;
    void this.#add({ ...subscription, mayRead: (topic, publisher) => client.mayRead(topic, publisher) });
  }

  get isStored(): boolean {
    return this.session instanceof RemoteSession;
  }

  /** Says whether it has a shared subscription. */
  get hasGroups(): boolean {
    return this.#groupCount > 0;
  }

  /** Publishes a message of the client. */
  publish(message: Message, packetId: number): Outcome {
    const { cluster, busRoutes, unheard, publish } = this.#deps;
    if (message.qos > 0 && cluster.held.isCrowded) return codes.busy;
    if (message.qos < 2 || !this.isStored) {
      return unheard?.has(message, this) === true
        ? codes.noSubscribers
        : publish(message, this.#opening.connection.level);
    }
    const refusal = cluster.outbox.isFull ? codes.busy : busRoutes.findRefusal(message);
    if (refusal !== undefined) return refusal;
    const { clientId, connection } = this;
    return cluster
      .ask(clientId, { kind: 'receive', clientId, connection, packetId, message: cluster.toBytes(message) })
      .then((answer) => this.#awaitSinks(answerToCode(answer)));
  }

  /** The id of the QoS 2 message with this packet identifier, which its repetitions have too. Only a strict stored session gives one. */
  findMessageId(qos: number, packetId: number): string | undefined {
    return qos === 2 && this.#uses !== undefined ? nameMessage(this.#uses, packetId) : undefined;
  }

  /** See `HeldTopics.has`. */
  isHeld(topic: string, owner: string): boolean {
    return this.#deps.cluster.held.has(topic, owner);
  }

  /** Stores a message of the client in its slot, which publishes it later. A number is a refusal. */
  delay(message: Message, delayMs: number, packetId: number): Outcome {
    const { cluster, busRoutes, clock, limits } = this.#deps;
    const { clientId, connection } = this;
    const refusal = cluster.outbox.isFull ? codes.busy : busRoutes.findRefusal(message);
    if (refusal !== undefined) return refusal;
    if (message.payload.length > Math.min(limits.delayedBytesMax / 2, delayedPayloadMax)) return codes.implementation;
    // Its expiry counts from the time when it is published.
    const fields: MessageFields = message;
    const expiresAt = fields.expiresAt === undefined ? undefined : after(fields.expiresAt, delayMs);
    const inner = cluster.toBytes({ ...fields, expiresAt });
    const envelope = cluster.toBytes(
      toEnvelope(inner, clock.wallMs() + delayMs, cluster.nextId(), this.#opening.account),
    );
    const asked = cluster.ask(
      clientId,
      message.qos === 2 && this.isStored
        ? { kind: 'receive', clientId, connection, packetId, message: envelope }
        : { kind: 'retain', message: envelope, job: undefined },
    );
    // MQTT 3.1.1 cannot refuse. There will be capacity again, so such a client gets no acknowledgement.
    const mustRepeat = this.#opening.connection.level < 5;
    return asked.then(answerToCode).then((code) => (code === codes.quota && mustRepeat ? codes.busy : code));
  }

  /** Says whether a stored session may take a message of this topic. */
  mayBeQueued(topic: string): boolean {
    const { cluster, clock } = this.#deps;
    return cluster.findSlots(topic, clock.now()).length > 0;
  }

  /** PUBREL. The outcome is the reason code of PUBCOMP. */
  release(packetId: number): Outcome {
    const isKnown = this.session.closeIncoming(packetId);
    if (!this.isStored) return isKnown ? codes.success : codes.packetIdUnknown;
    return this.#releaseInSlot(packetId);
  }

  /** Frees the packet identifier of a refused QoS 2 message in the slot, which would take the next message with it for a repetition. Resolves with `code` or `busy`. */
  async refuse(packetId: number, code: number): Promise<number> {
    return (await this.#releaseInSlot(packetId)) === codes.busy ? codes.busy : code;
  }

  #releaseInSlot(packetId: number): Outcome {
    const { clientId, connection } = this;
    const { cluster } = this.#deps;
    if (cluster.outbox.isFull) return codes.busy;
    this.#uses &&= countRelease(this.#uses, packetId);
    const released = cluster.ask(clientId, { kind: 'release', clientId, connection, packetId });
    return released.then(answerToCode);
  }

  /** Resolves when messages for the subscription can come from every node; `undefined` if that is so already. If it cannot be stored, the client is disconnected. */
  subscribe(subscription: Subscription): Promise<unknown> | undefined {
    const onBus = this.#add(subscription);
    (this.#unannounced ??= []).push(subscription);
    return this.isStored || subscription.group !== undefined ? Promise.all([onBus, this.#store(subscription)]) : onBus;
  }

  get unannouncedCount(): number {
    return this.#unannounced?.length ?? 0;
  }

  /** Live subscribers are waiting for the outcome of its last message, so that must not linger. */
  hurry(): void {
    this.#deps.pace?.hurry(this.session.clientId);
  }

  /** Publishes `subscribed` for the first new subscriptions. Programs answer this event with messages, so it waits like the SUBACK. */
  announce(most = Infinity): void {
    const subscriptions = this.#unannounced?.splice(0, most) ?? [];
    if (this.#unannounced?.length === 0) this.#unannounced = undefined;
    for (const { text, qos } of subscriptions) {
      this.#deps.events.publish('subscribed', this.#opening, { filter: text, qos });
    }
  }

  /** Like `subscribe`. */
  unsubscribe(text: string): Promise<unknown> | undefined {
    const { clientId, connection } = this;
    const subscription = this.session.subscriptions.get(text);
    if (subscription === undefined) return undefined;
    this.#remove(subscription);
    this.#deps.events.publish('unsubscribed', this.#opening, { filter: text });
    if (!this.isStored && subscription.group === undefined) return undefined;
    return this.#confirm(this.#deps.cluster.ask(clientId, { kind: 'unsubscribe', clientId, connection, text }));
  }

  /** Gives the client a message that its slot does not have. */
  give(message: Message, terms: DeliveryTerms): void {
    const { cluster, clock } = this.#deps;
    const { session, clientId } = this;
    if (terms.qos === 0 || session instanceof Session) {
      session.deliver(new Delivery(message, terms.qos, terms), clock.now());
      return;
    }
    session.givenCount += 1;
    const command = { kind: 'give', clientId, terms, message: cluster.toBytes(message), job: undefined } as const;
    cluster.outbox.post([cluster.slotOf(clientId)], command);
    if (session.givenCount === 1) clock.afterTurn(() => void this.#awaitSpace(session));
  }

  /** The slot has lost its record. A clean session is recorded again; a stored one must begin again, so that its client notices. */
  recordAgain(): void {
    if (this.isStored) {
      this.#client.close(codes.unspecified, 'its session cannot be reached');
      return;
    }
    void this.#confirm(this.#deps.cluster.ask(this.clientId, { ...this.#opening, start: 'again' }));
    for (const subscription of this.session.subscriptions.values()) {
      if (subscription.group !== undefined) void this.#store(subscription);
    }
  }

  /** The connection has ended. */
  end(): void {
    const { session } = this;
    this.#hasEnded = true;
    session.detach();
    if (session.subscriptions.size > fewFiltersMax) this.#removeAll();
    for (const subscription of session.subscriptions.values()) this.#remove(subscription);
    if (session instanceof RemoteSession) return;
    for (const { shared = '', message } of session.takeShared(() => true)) {
      this.#deps.share(shared, message, [this.clientId]);
    }
  }

  #awaitSinks(code: number): Outcome {
    const { cluster, awaitsJobs } = this.#deps;
    if (code >= 0x80 || !awaitsJobs) return code;
    return new Promise((resolve) => {
      cluster.receipts.wait(this.clientId, (isDone) => resolve(isDone ? code : codes.busy));
    });
  }

  /** Given messages count against the client until its queue is short. The slot may take them much faster than it can send them. */
  async #awaitSpace(session: RemoteSession): Promise<void> {
    const { cluster, clock, limits } = this.#deps;
    const { clientId } = this;
    const count = session.givenCount;
    const answer = await cluster.ask(clientId, { kind: 'list', clientId });
    if (this.#hasEnded) return;
    if (answer.kind !== 'clients' || (answer.clients[0]?.queued ?? 0) > Math.min(limits.queueMax / 4, givenMax)) {
      clock.setTimer(after(clock.now(), spaceCheckMs), () => void this.#awaitSpace(session));
      return;
    }
    session.givenCount -= count;
    if (session.givenCount > 0) void this.#awaitSpace(session);
    this.#client.onDrain();
  }

  #add(subscription: Subscription): Promise<void> | undefined {
    const { session } = this;
    const isNew = !session.subscriptions.has(subscription.text);
    session.subscriptions.set(subscription.text, subscription);
    if (isNew && subscription.group !== undefined) this.#groupCount += 1;
    if (isNew && !this.isStored) this.#deps.counters.subscriptions += 1;
    // The slot counts the filters of a stored session.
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

  #store(subscription: Subscription): Promise<void> {
    const { clientId, connection } = this;
    return this.#confirm(this.#deps.cluster.ask(clientId, { kind: 'subscribe', clientId, connection, subscription }));
  }

  async #confirm(asked: Promise<Answer>): Promise<void> {
    const answer = await asked;
    if (answer.kind !== 'done') return;
    if (answer.code === codes.quota) {
      this.#client.close(codes.quota, 'the node of its session cannot store more');
    } else if (answer.code >= 0x80) this.#client.close(codes.busy, 'its session could not be stored');
    else if (answer.route !== undefined) await this.#deps.cluster.spread(answer.route);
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
/** A queue without a limit of its length may still have one of its size. */
const givenMax = 1000;
/** With its envelope it fits into one write of its slot. */
const delayedPayloadMax = 7 * 1024 * 1024;

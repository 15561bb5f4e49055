import type { Clock } from '../core/clock.js';
import { LimitedLog } from '../core/limited-log.js';
import type { Logger } from '../core/logger.js';
import type { Random } from '../core/random.js';
import type { Delivery } from '../protocol/mqtt/delivery.js';
import type { Message } from '../protocol/mqtt/message.js';
import { codes } from '../protocol/mqtt/reason-codes.js';
import { RetainedMessages } from '../protocol/mqtt/retained-messages.js';
import type { DropReason, Session, SessionKeeper } from '../protocol/mqtt/session.js';
import type { BusApi } from '../spi/bus.js';
import type { ConnectAttempt } from '../spi/device.js';
import type { PacketConnection, PacketHandlers, PacketOwner } from '../spi/packet-owner.js';
import type { BrokerAdmission, BrokerAuthenticate, BrokerAuthExchange, BrokerAuthMethod } from './access.js';
import { askAccess, askExchange } from './ask-access.js';
import type { AskStep } from './auth-exchange.js';
import type { BrokerContext, ConnectedClient } from './broker-context.js';
import { type BrokerCounters, createBrokerCounters } from './broker-counters.js';
import type { ResolvedBrokerLimits } from './broker-options.js';
import { BrokerSessions, type SessionClient, type SessionEntry, type SessionWish } from './broker-sessions.js';
import { BusRoutes } from './bus-routes.js';
import { ClientHandshake } from './client-handshake.js';
import { SysTopics } from './sys-topics.js';

/** What a broker needs. */
export interface BrokerDeps {
  readonly bus: BusApi;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly limits: ResolvedBrokerLimits;
  /** Largest packet that clients may send. */
  readonly packetBytesMax: number;
  /** Without it, every client may do everything. */
  readonly authenticate?: BrokerAuthenticate | undefined;
  /** Methods of enhanced authentication by name. */
  readonly authMethods?: Readonly<Record<string, BrokerAuthMethod>> | undefined;
  /** Whether no other node is in the cluster. */
  readonly isAlone: () => boolean;
}

/** An MQTT broker whose topics are topics of the bus. It takes clients from listeners. */
export class Broker implements PacketOwner {
  readonly counters: BrokerCounters = createBrokerCounters();
  readonly sessions: BrokerSessions;
  readonly retained: RetainedMessages;
  readonly #deps: BrokerDeps;
  readonly #context: BrokerContext;
  readonly #routes: BusRoutes;
  readonly #sysTopics: SysTopics;
  readonly #clients = new Set<ConnectedClient>();

  constructor(deps: BrokerDeps) {
    this.#deps = deps;
    const { clock, limits, bus, isAlone } = deps;
    this.retained = new RetainedMessages({ messagesMax: limits.retainedMax, bytesMax: limits.retainedBytesMax });
    this.#routes = new BusRoutes({
      bus,
      clock,
      isAlone,
      counters: this.counters,
      retain: (message) => this.#retain(message),
    });
    this.sessions = new BrokerSessions({
      clock,
      limits,
      keeper: this.#createKeeper(),
      onEnd: (entry, why) => this.#onSessionEnd(entry, why),
      publishWill: (message) => {
        this.counters.wills += 1;
        void this.#routes.publish(message);
      },
    });
    this.#context = this.#createContext();
    this.#sysTopics = new SysTopics({
      clock,
      counters: this.counters,
      periodMs: limits.sysPeriodMs,
      publish: (message) => this.#routes.publishHere(message),
    });
  }

  onConnect(packet: Uint8Array, connection: PacketConnection): PacketHandlers {
    const handshake = new ClientHandshake(this.#context, connection);
    handshake.begin(packet);
    return handshake;
  }

  /** The clients that are connected. */
  get clients(): ReadonlySet<ConnectedClient> {
    return this.#clients;
  }

  /** Disconnects every client and stops. */
  stop(): void {
    for (const client of this.#clients) client.close(codes.stopping, 'the broker stops');
    this.#sysTopics.stop();
    this.sessions.stop();
    this.#routes.stop();
  }

  #createContext(): BrokerContext {
    const { clock, logger, limits, packetBytesMax, random } = this.#deps;
    return {
      clock,
      log: new LimitedLog(logger, clock),
      limits,
      counters: this.counters,
      packetBytesMax,
      authenticate: (attempt) => this.#authenticate(attempt),
      beginExchange: (method, attempt) => this.#beginExchange(method, attempt),
      drawClientId: () => this.#drawClientId(random),
      openSession: (client, wish) => this.#openSession(client, wish),
      leaveSession: (entry, client, will) => {
        this.sessions.leave(entry, client, will);
        this.#routes.handOver(entry.session);
      },
      publish: (message) => this.#routes.publish(message),
      subscribe: (session, subscription) => this.#routes.subscribe(session, subscription),
      unsubscribe: (session, text) => this.#routes.unsubscribe(session, text),
      findRetained: (filter, now) => this.retained.find(filter, now),
      onClient: (kind, client) => this.#onClient(kind, client),
    };
  }

  #drawClientId(random: Random): string {
    for (;;) {
      const drawn = `auto-${random.below(0x1_0000_0000).toString(36)}${random.below(0x1_0000_0000).toString(36)}`;
      if (!this.sessions.has(drawn)) return drawn;
    }
  }

  #authenticate(attempt: ConnectAttempt): BrokerAdmission | Promise<BrokerAdmission> {
    const { authenticate, logger } = this.#deps;
    return authenticate === undefined ? everything : askAccess(authenticate, attempt, logger);
  }

  #beginExchange(name: string, attempt: ConnectAttempt): AskStep | undefined {
    const { authMethods = {}, logger } = this.#deps;
    const method = Object.hasOwn(authMethods, name) ? authMethods[name] : undefined;
    if (method === undefined) return undefined;
    let exchange: BrokerAuthExchange | undefined;
    // The method itself may throw as well.
    const next: BrokerAuthExchange = (data) => (exchange ??= method(attempt))(data);
    return (data) => askExchange(next, data, attempt, logger);
  }

  #openSession(client: SessionClient, wish: SessionWish): ReturnType<BrokerContext['openSession']> {
    const earlier = this.sessions.find(wish.clientId);
    // A verified user must not take over the session of another one.
    const isOther =
      this.#deps.authenticate !== undefined && earlier !== undefined && earlier.session.user !== wish.user;
    if (isOther) return codes.clientIdInvalid;
    const opened = this.sessions.open(client, wish);
    this.counters.sessions = this.sessions.size;
    return opened === 'full' ? codes.quota : opened;
  }

  #onClient(kind: 'connected' | 'disconnected', client: ConnectedClient): void {
    if (kind === 'connected') this.#clients.add(client);
    else this.#clients.delete(client);
    this.counters.clients = this.#clients.size;
  }

  #onSessionEnd({ session }: SessionEntry, why: 'ended' | 'expired'): void {
    if (why === 'expired') this.counters.sessionsExpired += 1;
    this.#routes.drop(session);
    this.counters.sessions = this.sessions.size;
  }

  #retain(message: Message): boolean {
    const outcome = this.retained.set(message);
    this.counters.retained = this.retained.size;
    // It may wait here for long, and is written anew for each subscriber.
    message.templates = undefined;
    if (outcome === 'full') this.counters.retainRefused += 1;
    return outcome !== 'full';
  }

  #createKeeper(): SessionKeeper {
    const { counters } = this;
    return {
      onDelivery: () => undefined,
      onEnded: () => undefined,
      onIncoming: () => undefined,
      onDropped: (_session: Session, _delivery: Delivery, why: DropReason) => {
        if (why === 'queue-full') counters.droppedFull += 1;
        else if (why === 'expired') counters.droppedExpired += 1;
        else if (why === 'too-large') counters.droppedTooLarge += 1;
        else if (why === 'not-reading') counters.droppedNotReading += 1;
        else if (why === 'refused') counters.droppedRefused += 1;
      },
    };
  }
}

const everything: BrokerAdmission = { kind: 'admitted' };

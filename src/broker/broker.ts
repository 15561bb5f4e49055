import { after, type Clock } from '../core/clock.js';
import { ClusterError } from '../core/errors.js';
import { LimitedLog } from '../core/limited-log.js';
import type { Logger } from '../core/logger.js';
import type { Random } from '../core/random.js';
import { codes } from '../protocol/mqtt/reason-codes.js';
import type { BusApi } from '../spi/bus.js';
import type { ConnectAttempt } from '../spi/device.js';
import type { PacketConnection, PacketHandlers, PacketOwner } from '../spi/packet-owner.js';
import type { Placement } from '../spi/placement.js';
import type { BrokerAdmission, BrokerAuthenticate, BrokerAuthExchange, BrokerAuthMethod } from './access.js';
import { askAccess, askExchange } from './ask-access.js';
import type { AskStep } from './auth-exchange.js';
import type { BrokerContext, ConnectedClient } from './broker-context.js';
import { type BrokerCounters, createBrokerCounters } from './broker-counters.js';
import type { ResolvedBrokerLimits } from './broker-options.js';
import { ClientHandshake } from './client-handshake.js';
import { SysTopics } from './sys-topics.js';
import { type BrokerParts, startBrokerParts } from './broker-parts.js';
import { BrokerAdmin } from './cluster/broker-admin.js';
import type { BrokerLinks } from './cluster/broker-peers.js';
import { stopBroker } from './stop-broker.js';

/** What a broker needs. */
export interface BrokerDeps {
  readonly bus: BusApi;
  readonly placement: Placement;
  readonly links: BrokerLinks;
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
  readonly admin: BrokerAdmin;
  readonly #deps: BrokerDeps;
  readonly #context: BrokerContext;
  readonly #parts: BrokerParts;
  readonly #sysTopics: SysTopics;
  readonly #clients = new Set<ConnectedClient>();
  #stopping: Promise<void> | undefined;

  constructor(deps: BrokerDeps) {
    this.#deps = deps;
    const { clock, limits, logger } = deps;
    const log = new LimitedLog(logger, clock);
    this.#parts = startBrokerParts({ ...deps, log, counters: this.counters });
    const { cluster, retained, busRoutes } = this.#parts;
    this.admin = new BrokerAdmin(cluster, retained);
    this.#context = this.#createContext(log);
    this.#sysTopics = new SysTopics({
      clock,
      counters: this.counters,
      periodMs: limits.sysPeriodMs,
      publish: (message) => {
        retained.local.set(message.topic, message);
        busRoutes.publishHere(message);
      },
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

  /** Resolves when the broker can reach all sessions. Clients that come earlier are refused. Rejects with `unavailable` after a minute. */
  whenReady(): Promise<void> {
    const { clock } = this.#deps;
    return new Promise((resolve, reject) => {
      const cancel = clock.setTimer(after(clock.now(), 60_000), () => {
        reject(
          new ClusterError(
            'unavailable',
            'the MQTT broker cannot reach the other brokers; check the nodes with scalebus members',
          ),
        );
      });
      void this.#parts.cluster.ready.then(cancel).then(resolve);
    });
  }

  /** Names the other nodes with a broker, each with the address for its clients. */
  setBrokers(others: ReadonlyMap<string, string | undefined>): void {
    this.#parts.cluster.setBrokers(others);
  }

  /** Hands the sessions over, disconnects every client and stops. Idempotent. */
  stop(): Promise<void> {
    const { clock, limits } = this.#deps;
    this.#sysTopics.stop();
    return (this.#stopping ??= stopBroker(this.#parts, this.#clients, clock, limits.moveClientsMs));
  }

  #createContext(log: LimitedLog): BrokerContext {
    const { clock, limits, packetBytesMax, random } = this.#deps;
    const { cluster, sessions, retained } = this.#parts;
    return {
      clock,
      log,
      limits,
      counters: this.counters,
      packetBytesMax,
      authenticate: (attempt) => this.#authenticate(attempt),
      beginExchange: (method, attempt) => this.#beginExchange(method, attempt),
      drawClientId: () => `auto-${cluster.nextId()}-${random.below(0x1_0000_0000).toString(36)}`,
      openSession: (client, wish, onOpened) => this.#openSession(client, wish, onOpened),
      leaveSession: (entry, reason, keepsWill) => sessions.leave(entry, reason, keepsWill),
      readRetained: (filter) => retained.read(filter, 'subscriber'),
      onClient: (kind, client) => this.#onClient(kind, client),
    };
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

  #openSession(...[client, wish, onOpened]: Parameters<BrokerContext['openSession']>): void {
    const { cluster, sessions } = this.#parts;
    const account = this.#deps.authenticate === undefined ? undefined : (wish.user ?? '');
    if (this.#stopping !== undefined || !cluster.isReady) onOpened(codes.unavailable);
    else if (cluster.outbox.isFull) onOpened(codes.busy);
    else sessions.open(client, wish, account, onOpened);
  }

  #onClient(kind: 'connected' | 'disconnected', client: ConnectedClient): void {
    if (kind === 'connected') this.#clients.add(client);
    else this.#clients.delete(client);
    this.counters.clients = this.#clients.size;
  }
}

const everything: BrokerAdmission = { kind: 'admitted' };

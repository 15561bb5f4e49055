import { after, type Clock, type MonotonicMs } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { LimitedLog } from '../../base/limited-log.ts';
import type { Logger } from '../../base/logger.ts';
import type { Random } from '../../base/random.ts';
import { startGraceMs } from '../../base/time/start-grace.ts';
import { endsInTime, within } from '../../base/time/waiting.ts';
import { type Concern, listNames, type NodeHealth } from '../../host/node-health.ts';
import type { ReplicationFactor } from '../../host/replication-factor.ts';
import type { Latency } from '../../io/metrics/latency.ts';
import { codes } from '../../io/mqtt/machine/reason-codes.ts';
import type { BusApi } from '../../cluster/bus/api.ts';
import type { PacketConnection, PacketHandlers, PacketOwner } from '../../io/mqtt/packet-owner.ts';
import type { Placement } from '../../state/placement/api.ts';
import type { DurablePublisher } from '../../state/sinks/api.ts';
import type { ClientGate } from './access/client-gate.ts';
import type { BrokerLoad } from './admin-rows.ts';
import { LoginQueue } from './admission/login-queue.ts';
import type { BrokerDevices } from './devices/device-view.ts';
import type { BrokerContext, ConnectedClient } from './broker-context.ts';
import type { BrokerCounters } from './broker-counters.ts';
import type { ResolvedBrokerLimits } from './options.ts';
import { beginHandshake, type ClosedConnections } from './client-handshake.ts';
import { ClientReports } from './client-reports.ts';
import { SysTopics } from './sys/sys-topics.ts';
import { type BrokerParts, startBrokerParts } from './broker-parts.ts';
import { BrokerAdmin } from './cluster/broker-admin.ts';
import type { BrokerLinks } from './cluster/broker-peers.ts';
import type { OtherNodes } from './cluster/other-nodes.ts';
import { type SessionReplication, toSessionReplication } from './cluster/session-replication.ts';
import { ClientMover } from './moving/client-mover.ts';
import { stopBroker } from './stop-broker.ts';
import { denied } from './access/deny-list.ts';
import type { FindPermissions, SessionTest } from './cluster/revoked-sessions.ts';
import type { Revocation } from '../../cluster/access/revocations.ts';
import { Usage } from '../../cluster/access/usage.ts';
import { UserQuotas } from './user-quotas.ts';

const notReadyMessage = 'the MQTT broker admits no client yet, because it cannot reach all sessions';
const notReadyRemedy =
  'start the nodes with data directories that are down, check that most voters answer, and check the load and the network. It then resumes automatically';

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
  /** The connect timeout of the broker's listeners. */
  readonly connectTimeoutMs?: number;
  readonly counters: BrokerCounters;
  /** Histogram of the time from a message to its acknowledgement. */
  readonly acknowledgementLatency?: Latency | undefined;
  /** The node's health warnings, which `scalebus status` shows. */
  readonly health: NodeHealth;
  readonly otherNodes: OtherNodes;
  /** The replication setting of the node. */
  readonly copies?: ReplicationFactor | undefined;
  /** True on a node with a data directory. */
  readonly hasDisk: boolean;
  /**
   * Delivers messages to sinks: the streams, rules and bridges for which an acknowledgement waits. Undefined if the
   * node waits for none.
   */
  readonly durablePublisher?: DurablePublisher | undefined;
  /** The gate of the first listener. A gate checks the logins and permissions of one listener's clients. */
  readonly gate: ClientGate;
  /** Per-user quotas. If undefined, only the option `quotas` applies. */
  readonly users?: UserQuotas;
  /** The device gateway on the same listeners, if there is one. */
  readonly devices?: BrokerDevices | undefined;
  /** Whether no other node is in the cluster. */
  readonly isAlone: () => boolean;
}

/**
 * The MQTT broker of one node, whose topics map to bus topics. `openBroker` creates it, and the listeners pass it each
 * connection that has sent a CONNECT.
 *
 * It assembles the parts that do the work (`BrokerParts`), tracks the connected clients, and applies changes that
 * affect many of them: the deny list, revocations and shutdown.
 *
 * It opens sessions only between the time when it can reach all of them (`whenReady`) and `stop`. Outside that period,
 * clients are turned away as unavailable and must reconnect.
 */
export class Broker implements PacketOwner {
  readonly counters: BrokerCounters;
  readonly admin: BrokerAdmin;
  readonly logins: LoginQueue;
  readonly mover: ClientMover;
  /** The latest connection of each connected client. */
  readonly clientsById: Map<string, ConnectedClient> = new Map();
  readonly #deps: BrokerDeps;
  readonly #context: BrokerContext;
  readonly #parts: BrokerParts;
  /** How sessions are replicated. _Strict_ sessions never have two owners, and are unavailable without a majority. */
  readonly #replication: SessionReplication;
  readonly #sysTopics: SysTopics;
  readonly #clients = new Set<ConnectedClient>();
  /** Closed connections whose buffered packets are not processed yet. */
  readonly #closedWithBacklog: ClosedConnections = new Map();
  readonly #isDenied: SessionTest = (session) => this.#deps.gate.denyList.denies(session);
  readonly #isBanned: SessionTest = (session) => this.#deps.gate.denyList.bans(session);
  /** Removes the health check of the logins and the disks. */
  readonly #removeHealthCheck: () => void;
  #willCount = 0;
  #stopping: Promise<void> | undefined;
  #drainEndsAtMs = Number.POSITIVE_INFINITY;
  /** Clears the not-ready warning and cancels its log line. */
  #endNotReady: (() => void) | undefined;

  constructor(deps: BrokerDeps) {
    this.#deps = deps;
    this.counters = deps.counters;
    const { clock, limits, logger } = deps;
    const log = new LimitedLog(logger, clock);
    this.logins = new LoginQueue(clock, deps.connectTimeoutMs);
    this.#removeHealthCheck = deps.health.addCheck(
      () => [...this.logins.findWarnings(), ...deps.gate.failingLogins.findWarnings(), ...this.#findDiskWarnings()],
      'broker',
    );
    this.#replication = toSessionReplication(limits, deps.copies);
    const users =
      deps.users ??
      new UserQuotas(new Usage({ clock }), { defaultQuotas: limits.quotas, verifiesUsers: deps.gate.verifiesUsers });
    const reports = new ClientReports(deps);
    this.#parts = startBrokerParts({ ...deps, log, reports, users, replication: this.#replication });
    const { cluster, retained, busRoutes } = this.#parts;
    this.admin = new BrokerAdmin(cluster, retained);
    this.mover = new ClientMover(clock, cluster.peers, this.#clients);
    this.#context = this.#createContext(log, reports, users);
    deps.gate.revocations.listen((user, revocation) => cluster.revokedSessions.onRevoked(user, revocation));
    this.#sysTopics = new SysTopics({
      clock,
      counters: this.counters,
      traffic: this.#context.traffic,
      peers: cluster.peers,
      periodMs: limits.sysPeriodMs,
      publish: (message) => {
        retained.sysMessages.set(message.topic, message);
        busRoutes.publishHere(message);
      },
    });
  }

  onConnect(packet: Uint8Array, connection: PacketConnection): PacketHandlers {
    return beginHandshake(this.#context, packet, connection, this.#closedWithBacklog);
  }

  /**
   * Returns the packet handler for a listener with its own gate, which checks its logins and permissions. That gate
   * MUST be a sibling of the broker's gate, so that they share the deny list. `mountPoint` is the listener's topic
   * prefix.
   */
  withGate(gate: ClientGate, mountPoint?: string): PacketOwner {
    const context = { ...this.#context, gate, mountPoint };
    return { onConnect: (packet, connection) => beginHandshake(context, packet, connection, this.#closedWithBacklog) };
  }

  /** The slots that this node owns. A slot is one hash partition of the cluster's sessions and retained messages. */
  get slots(): BrokerParts['cluster']['slots'] {
    return this.#parts.cluster.slots;
  }

  /**
   * Starts to accept the messages that programs publish on the MQTT topics of tenants. Called when the cluster gets its
   * first tenant.
   */
  followTenants(): void {
    this.#parts.busRoutes.followTenants();
  }

  /** Invalidates cached routing decisions after read permissions have changed without a revocation. */
  forgetReaders(): void {
    this.#parts.busRoutes.forgetReaders();
  }

  get clients(): ReadonlySet<ConnectedClient> {
    return this.#clients;
  }

  get limits(): ResolvedBrokerLimits {
    return this.#deps.limits;
  }

  get load(): BrokerLoad {
    // Add the time that logins run to the time that they wait. An overloaded broker's logins get slow well before so
    // many run that any has to wait.
    const loginMs = this.logins.waitMs + this.logins.runMs;
    const isLeaving = this.#stopping !== undefined;
    return { clients: this.#clients.size, wills: this.#willCount, loginMs, isLeaving };
  }

  /**
   * Disconnects the clients on the deny list and drops their wills. Also deletes the sessions of banned clients, which
   * are those whose id or user is denied permanently.
   */
  enforceDenyList(): void {
    this.endStored('will', this.#isDenied);
    this.endStored('session', this.#isBanned);
    this.revoke((client) => this.#deps.gate.denyList.denies(client), denied);
  }

  /** Disconnects the matching clients of this node, and drops their wills. */
  revoke(matches: (client: ConnectedClient) => boolean, revocation: Revocation): void {
    for (const client of [...this.#clients].filter(matches)) client.revoke(revocation);
  }

  /** Ends the sessions, or only the delayed wills, that match `matches` in the slots of this node. */
  endStored(what: 'session' | 'will', matches: SessionTest): void {
    this.#parts.cluster.revokedSessions.add(what, matches);
  }

  /** Calls `listener` for each revocation of a user of this broker. */
  onRevoked(listener: (user: string, revocation: Revocation) => void): () => void {
    return this.#deps.gate.revocations.listen(listener);
  }

  /** Checks the user's permissions again after a delay, and ends the sessions that they still forbid. */
  scheduleRecheck(user: string, findPermissions: FindPermissions): void {
    this.#parts.cluster.revokedSessions.scheduleCheck(user, findPermissions);
  }

  /**
   * Resolves when the broker can reach all sessions. Clients that connect earlier must reconnect. Rejects with
   * `unavailable` after a minute.
   *
   * If the sessions need data nodes, it resolves after `strictStartMs` at the latest, because those may only be started
   * after this one. It then warns until the broker is ready.
   */
  async whenReady(): Promise<void> {
    const { clock } = this.#deps;
    const { ready, slots } = this.#parts.cluster;
    const warnAtMs = after(clock.now(), startGraceMs);
    if (await endsInTime(clock, strictStartMs, ready)) return;
    if (this.#replication.strict || slots.placedRole.confirmsAlone === false) {
      this.#warnUntilReady(warnAtMs);
      return;
    }
    const text = 'the MQTT broker cannot reach the other brokers; check the nodes with scalebus members';
    await within(clock, startMsMax - strictStartMs, ready, () => new ClusterError('unavailable', text));
  }

  /** Returns the reason for the readiness check if the broker has been unable to admit clients for some time. */
  findOutage(): string | undefined {
    if (!this.#parts.cluster.isCutOff) return undefined;
    const { isShortOfReplicas = false } = this.slots.placedRole;
    const cause = isShortOfReplicas
      ? 'too few nodes with a data directory are running'
      : 'it cannot reach the sessions';
    return `mqtt broker: it admits no client, because ${this.#findDiskCause() ?? cause}`;
  }

  /** Disconnects the clients that wait for an acknowledgement, so that they resend their messages to another node. */
  releasePublishers(): void {
    for (const client of [...this.#clients].filter(({ awaitsAcknowledgement }) => awaitsAcknowledgement)) {
      client.close(codes.busy, 'this node cannot store its message; it must send it again');
    }
  }

  /** Sets the other broker nodes, each with the address that it advertises to clients. */
  setBrokers(others: ReadonlyMap<string, string | undefined>): void {
    this.#parts.cluster.setBrokers(others);
  }

  /** Tells a later `stop` how much of the node's `drain` is left from now, which limits its wait for device replies. */
  limitDrain(leftMs: number): void {
    this.#drainEndsAtMs = this.#deps.clock.now() + leftMs;
  }

  /** Hands the sessions over, disconnects every client and stops. Idempotent. */
  stop(): Promise<void> {
    this.#sysTopics.stop();
    this.#removeHealthCheck();
    this.#endNotReady?.();
    this.#parts.sessions.endWaits();
    this.#parts.cluster.batches.stop();
    return (this.#stopping ??= stopBroker(this.#parts, this.#clients, this.#context, {
      mover: this.mover,
      drainEndsAtMs: this.#drainEndsAtMs,
    }));
  }

  /** Raises a health warning now, and logs it at `logAtMs`. */
  #warnUntilReady(logAtMs: MonotonicMs): void {
    const { clock, logger, health } = this.#deps;
    const cancelLog = clock.setTimer(logAtMs, () => logger.warn(notReadyMessage, { remedy: notReadyRemedy }));
    const warning = { subject: 'MQTT broker', message: notReadyMessage, remedy: notReadyRemedy };
    const clearWarning = health.raise({ check: 'broker', kind: 'stopped', ...warning });
    this.#endNotReady = () => {
      cancelLog();
      clearWarning();
    };
    void this.#parts.cluster.ready.then(this.#endNotReady);
  }

  #findDiskCause(): string | undefined {
    const { blockingNodes } = this.#parts.cluster;
    if (blockingNodes.length === 0) return undefined;
    return `sessions cannot be stored on ${listNames(blockingNodes)}, where the disk or the state store is full or failing`;
  }

  #findDiskWarnings(): readonly Concern[] {
    const cause = this.#parts.cluster.isCutOff ? this.#findDiskCause() : undefined;
    if (cause === undefined) return [];
    const remedy = 'Free space on these nodes, or repair their disks. The broker then resumes automatically.';
    return [{ kind: 'stopped', subject: 'MQTT broker', message: `It admits no client, because ${cause}.`, remedy }];
  }

  #createContext(log: LimitedLog, reports: ClientReports, users: UserQuotas): BrokerContext {
    const { clock, limits, packetBytesMax, random } = this.#deps;
    const { cluster, sessions, retained } = this.#parts;
    return {
      clock,
      log,
      reports,
      limits,
      counters: this.counters,
      acknowledgementLatency: this.#deps.acknowledgementLatency,
      traffic: { bytesIn: 0, bytesOut: 0, payloadIn: 0, payloadOut: 0 },
      packetBytesMax,
      gate: this.#deps.gate,
      logins: this.logins,
      users,
      devices: this.#deps.devices,
      unroutedQos0Senders: new Set(),
      pendingMessages: { count: 0 },
      generateClientId: () => `auto-${cluster.nextId()}-${random.below(0x1_0000_0000).toString(36)}`,
      openSession: (client, request, onOpened) => this.#openSession(client, request, onOpened),
      leaveSession: (entry, reason, keepsWill) => sessions.leave(entry, reason, keepsWill),
      isForeignSubscription: (text, user) => cluster.routes.findGroup(text)?.isForeignTo(user) === true,
      invalidateRoutingCache: () => this.forgetReaders(),
      readRetained: (filter, mayWait) => retained.read(filter, 'subscriber', mayWait),
      onClient: (kind, client) => this.#onClient(kind, client),
    };
  }

  #openSession(...[client, request, onOpened]: Parameters<BrokerContext['openSession']>): (() => void) | undefined {
    const { cluster, sessions } = this.#parts;
    // A verified account protects the session from being taken over by another user.
    const account = this.#deps.gate.verifiesUsers ? (request.user ?? '') : undefined;
    if (this.#stopping !== undefined || !cluster.isReady) onOpened(codes.unavailable);
    else if (cluster.outbox.isFull) onOpened(codes.busy);
    else return sessions.open(client, request, account, onOpened);
    return undefined;
  }

  #onClient(kind: 'connected' | 'disconnected', client: ConnectedClient): void {
    if (this.clientsById.get(client.clientId) === client) this.clientsById.delete(client.clientId);
    if (kind === 'connected') {
      this.mover.onConnected(client.clientId);
      this.#clients.add(client);
      this.clientsById.set(client.clientId, client);
      if (client.hasWill) this.#willCount += 1;
    } else if (this.#clients.delete(client) && client.hasWill) this.#willCount -= 1;
    this.counters.clients = this.#clients.size;
  }
}

/** How long `whenReady` waits if the sessions need data nodes. */
const strictStartMs = 10_000;
/** How long `whenReady` waits otherwise. */
const startMsMax = 60_000;

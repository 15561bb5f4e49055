/**
 * Decides whether a new MQTT connection may become a client of the broker.
 *
 * The _gate_ is the per-listener object that checks logins, and it returns a `Principal` with the client's permissions.
 * An _authorizer_ is an external service that decides permissions instead (`asked`). The _login queue_ limits how many
 * connections are authenticated concurrently. A _backlog_ consists of packets that were received but not processed yet;
 * a client that _hangs up_ closes its connection while it has one. A `Holding` charges the connection's resources to
 * the quotas of its user.
 */
import { type ConnectPacket, type MqttLevel, noProperties, type Properties } from '../../io/mqtt/machine/packets.ts';
import { type ConnectResult, readConnect } from '../../io/mqtt/machine/read-connect.ts';
import { matchesPayloadFormat, readPacket } from '../../io/mqtt/machine/read-packet.ts';
import { codes } from '../../io/mqtt/machine/reason-codes.ts';
import { writeConnack } from '../../io/mqtt/machine/write-packet.ts';
import type { ConnectAttempt } from '../devices/api/device.ts';
import type { PacketConnection, PacketHandlers } from '../../io/mqtt/packet-owner.ts';
import type { Admitted, Verdict } from './access/admitted.ts';
import type { AuthorizerPermissions } from './access/authorizer-permissions.ts';
import { BufferingConnection } from './access/buffering-connection.ts';
import { MessageThrottle } from './access/message-throttle.ts';
import type { PendingLogin } from './admission/login-queue.ts';
import { AuthExchange } from './auth-exchange.ts';
import { BrokerClient } from './broker-client.ts';
import type { BrokerContext } from './broker-context.ts';
import { findWillError, judgeWill } from './capabilities.ts';
import { connackProperties, findConnectError, findTerms } from './client-terms.ts';
import { findDelayedTopic, isDelayedTopic } from './machine/delayed-topic.ts';
import { refuseClient } from './gateway/refuse-client.ts';
import {
  findConnectCost,
  type PackedUserProperties,
  packWillProperties,
  unpackWill,
  withoutUserProperties,
} from './compact-connect.ts';
import type { ConnectionSession } from './session-entry.ts';
import { findPacketFiltersMax } from './subscription-requests.ts';
import type { Subjects } from '../../cluster/access/grants.ts';
import type { Principal } from '../../cluster/access/principal.ts';
import type { Holding } from '../../cluster/access/usage.ts';
import { findTenant, toClusterName, toOwnName } from '../../base/tenant-names.ts';
import { Pending } from '../../base/pending.ts';
import { endsInTime } from '../../base/time/waiting.ts';
import { TopicMount } from './topic-mount.ts';

/**
 * Closed connections that still have a backlog, by user and client id. A reconnecting client waits for its entry here,
 * because the backlog may end with a DISCONNECT, which cancels the will. If the new connection took the session over
 * first, the will would wrongly be published.
 */
export type ClosedConnections = Map<string, ClientHandshake>;

/** Starts the handshake of a connection with its first packet, and returns the handlers for the further ones. */
export function beginHandshake(
  context: BrokerContext,
  packet: Uint8Array,
  connection: PacketConnection,
  closed: ClosedConnections,
): PacketHandlers {
  const handshake = new ClientHandshake(context, connection, closed);
  handshake.begin(packet);
  return handshake;
}

/**
 * Handles a connection from CONNECT to CONNACK, and afterwards forwards its events to the `BrokerClient`. The broker
 * creates one for each connection.
 *
 * The steps are:
 * 1. Validate the CONNECT, and wait for the connect throttle and the login queue.
 * 2. Authenticate, with an exchange of AUTH packets if the client names a method.
 * 3. Check the will, the tenant and the client id against the permissions.
 * 4. Wait briefly for the backlog of the client's previous connection to this node.
 * 5. Count the connection against the quotas, open the session, and send CONNACK.
 *
 * Most steps can be asynchronous, so the later ones check again that the connection is still open: a dead connection
 * must not take over a live session. Every path releases the entry in the login queue. `#client` is set only once the
 * session is open.
 */
export class ClientHandshake implements PacketHandlers {
  readonly #context: BrokerContext;
  readonly #connection: PacketConnection;
  readonly #closedWithBacklog: ClosedConnections;
  #clientId = '';
  /** The user properties of the will, encoded to save memory. */
  #willUserProperties: PackedUserProperties | undefined;
  /** Adds and removes the topic prefix of the client's tenant and listener. Undefined if there is no prefix. */
  #mount: TopicMount | undefined;
  /** The entry in the login queue, while this connection waits there or is being checked. */
  #loginQueueEntry: PendingLogin | undefined;
  #exchange: AuthExchange | undefined;
  #client: BrokerClient | undefined;
  /**
   * Buffers packets before they reach `#client`. Set if an authorizer decides the client's permissions, or if its login
   * has a rate limit or a tenant.
   */
  #buffering: BufferingConnection | undefined;
  /** Cancels the opening of the session. Set only while that is in progress. */
  #cancelOpenSession: (() => void) | undefined;
  /** Releases this connection from the quota of its user. */
  #releaseQuota: (() => void) | undefined;
  /** Resolves when this connection has ended. Created only if the client reconnects while it has a backlog. */
  #ended: Pending | undefined;
  #hasHungUp = false;

  constructor(context: BrokerContext, connection: PacketConnection, closed: ClosedConnections) {
    this.#context = context;
    this.#connection = connection;
    this.#closedWithBacklog = closed;
  }

  /** Starts the handshake with the first packet. */
  begin(bytes: Uint8Array): void {
    const packet = readConnect(bytes, this.#context.devices?.exclusive !== undefined);
    if (packet.kind !== 'connect') {
      this.#refuse({ ...packet, clientId: '' }, toCode(packet), 'its CONNECT is not valid');
      return;
    }
    this.#willUserProperties = packWillProperties(packet);
    const connect = withoutUserProperties(packet);
    this.#validate(this.#context.gate.ignoresNames ? { ...connect, user: undefined, password: undefined } : connect);
  }

  onPacket(packet: Uint8Array): 'more' | 'wait' | 'stop' {
    return this.#buffering?.take(packet, false) ?? this.#client?.onPacket(packet) ?? this.#onEarlyPacket(packet);
  }

  /** Receives the start of a packet that exceeds the size limit. */
  onLarge(start: Uint8Array): 'more' | 'stop' {
    if (this.#buffering === undefined) return this.#client?.onLarge(start) ?? 'stop';
    return this.#buffering.take(start, true) === 'stop' ? 'stop' : 'more';
  }

  onFramingError(error: 'malformed' | 'too-large'): void {
    if (this.#client === undefined) this.#connection.destroy();
    else this.#client.onFramingError(error);
  }

  onIdleTimeout(): void {
    this.#client?.onIdleTimeout();
  }

  onDrain(): void {
    this.#client?.onDrain();
  }

  onHangUp(): void {
    this.#hasHungUp = true;
    if (this.#client !== undefined) this.#closedWithBacklog.set(toClosedKey(this.#client), this);
  }

  /** Called for each message of the backlog that is dropped. */
  onDropped(): void {
    if (this.#client !== undefined) this.#context.reports.add('messagesRefused', this.#client.clientId, droppedReason);
  }

  onClosed(): void {
    if (this.#buffering?.hasBacklog !== true) {
      this.#end();
      return;
    }
    this.onHangUp();
    this.#buffering.finish(() => this.#end());
  }

  #end(): void {
    if (this.#loginQueueEntry !== undefined) this.#context.logins.cancel(this.#loginQueueEntry);
    const client = this.#client;
    if (client === undefined) this.#cancelOpenSession?.();
    else {
      if (this.#closedWithBacklog.get(toClosedKey(client)) === this) {
        this.#closedWithBacklog.delete(toClosedKey(client));
      }
      client.onClosed();
    }
    this.#releaseQuota?.();
    this.#releaseQuota = undefined;
    this.#ended?.resolve();
  }

  #validate(connect: ConnectPacket): void {
    const { user, password, will } = connect;
    const error =
      findConnectError(connect) ??
      (will === undefined || matchesPayloadFormat(will) ? undefined : codes.payloadInvalid);
    if (error !== undefined) {
      this.#refuse(connect, error, 'its client id or its will is not valid');
      return;
    }
    const unsupported = will && findWillError(will, this.#context.limits);
    if (unsupported !== undefined) {
      this.#refuse(connect, unsupported.code, unsupported.why);
      return;
    }
    if (connect.clientId === '' && !this.#context.limits.assignClientIds) {
      this.#refuse(connect, codes.clientIdInvalid, 'it has no client id, and assignClientIds is false');
      return;
    }
    const { remote, certificate } = this.#connection;
    // Permissions can refer to the client id, so generate it before authentication.
    this.#clientId = connect.clientId === '' ? this.#context.generateClientId() : toOwnClientId(connect);
    const attempt = { clientId: this.#clientId, user, password, remote, certificate };
    this.#context.gate.throttle(attempt, () => {
      if (this.#connection.closed) return;
      this.#loginQueueEntry = { remote, begin: () => this.#authenticate(connect, attempt) };
      this.#context.logins.add(this.#loginQueueEntry);
    });
  }

  #leaveLoginQueue(isAdmitted = false): void {
    if (this.#loginQueueEntry !== undefined) this.#context.logins.end(this.#loginQueueEntry, isAdmitted);
    this.#loginQueueEntry = undefined;
  }

  #authenticate(connect: ConnectPacket, attempt: ConnectAttempt): void {
    if (this.#connection.closed) {
      this.#leaveLoginQueue();
      return;
    }
    if (connect.properties.authMethod !== undefined) {
      this.#exchangeAuth(connect, attempt, connect.properties.authMethod);
      return;
    }
    const result = this.#context.gate.authenticate(attempt);
    if (result instanceof Promise) void result.then((later) => this.#onVerdict(connect, later));
    else this.#onVerdict(connect, result);
  }

  #exchangeAuth(connect: ConnectPacket, attempt: ConnectAttempt, method: string): void {
    const nextStep = this.#context.gate.beginExchange(method, attempt);
    if (nextStep === undefined) {
      this.#refuse(connect, codes.authMethod, 'the broker does not know its authentication method');
      return;
    }
    const connection = this.#connection;
    this.#exchange = new AuthExchange({
      method,
      nextStep,
      send: (packet) => {
        // The client controls how long it takes to respond, so release its entry in the login queue.
        this.#leaveLoginQueue();
        connection.send(packet);
        connection.proceed();
      },
      onEnd: ({ data, ...admission }) => {
        const authProperties = { authMethod: method, ...(data === undefined ? {} : { authData: data }) };
        this.#onVerdict(connect, admission, authProperties);
      },
    });
    void this.#exchange.begin(connect.properties.authData);
  }

  /** Before CONNACK, a client may only send AUTH in an exchange, or DISCONNECT (4.12). */
  #onEarlyPacket(bytes: Uint8Array): 'wait' | 'stop' {
    const packet = readPacket(bytes, 5);
    const isAuth = typeof packet === 'object' && packet.kind === 'auth';
    if (isAuth && this.#exchange?.onAuth(packet) === true) return 'wait';
    if (typeof packet === 'object' && packet.kind === 'disconnect') this.#connection.end();
    else this.#refuse({ level: 5, clientId: '' }, codes.protocolError, 'it sent another packet than AUTH');
    return 'stop';
  }

  /**
   * Applies the mount point to the will, and has the authorizer check its topic if there is one. Later steps see the
   * mounted topic.
   */
  #onVerdict(original: ConnectPacket, admission: Verdict, authProperties: Properties = noProperties): void {
    const tenant = admission.kind === 'admitted' ? admission.principal.scope.tenant?.name : undefined;
    this.#mount = TopicMount.find(tenant, this.#context.mountPoint, this.#context.limits.delayed);
    const connect = this.#mount?.mountWill(original) ?? original;
    const permissions = admission.kind === 'admitted' ? admission.asked : undefined;
    const willAuthorization = connect.will && permissions?.preparePublish(connect.will);
    if (willAuthorization === undefined) {
      this.#admitOrRefuse(connect, admission, authProperties);
      return;
    }
    void willAuthorization.then((hasResponded) =>
      this.#admitOrRefuse(connect, hasResponded ? admission : unavailable, authProperties),
    );
  }

  /** Refuses the client, or admits it if its tenant, will and client id are allowed. */
  #admitOrRefuse(connect: ConnectPacket, admission: Verdict, authProperties: Properties): void {
    // The connection may have closed during authentication. It must then not take over the session of a connected
    // client.
    if (this.#connection.closed) {
      this.#leaveLoginQueue();
      return;
    }
    if (admission.kind === 'refused') this.#refuse(connect, refusalCodes[admission.reason], admission.reason);
    else if (claimsForeignTenant(connect, this.#clientId, admission)) {
      this.#refuse(connect, codes.clientIdInvalid, 'its client id or its user has a name that only tenants get');
    } else if (this.#mount !== undefined && findConnectError(connect) !== undefined) {
      this.#refuse(connect, codes.topicInvalid, 'the topic of its will is too long');
    } else if (
      connect.will !== undefined &&
      judgeWill(connect.will.topic, admission.principal, this.#context.limits) === 'refuse'
    ) {
      this.#refuse(connect, codes.notAuthorized, 'it may not publish on the topic of its will');
    } else if (
      connect.clientId !== '' &&
      !this.#context.gate.clientIds.allows(admission.user ?? connect.user, this.#clientId)
    ) {
      this.#refuse(connect, codes.clientIdInvalid, 'the option clientIds does not give this client id to its user');
    } else {
      this.#admitAfterBacklog(
        admission.user === undefined ? connect : { ...connect, user: admission.user },
        admission,
        authProperties,
      );
    }
  }

  /**
   * Admits the client once the backlog of its previous connection is processed, because a takeover would drop that
   * backlog.
   */
  #admitAfterBacklog(connect: ConnectPacket, admitted: Admitted, authProperties: Properties): void {
    const clientId = toClusterName(admitted.principal.scope.tenant?.name, this.#clientId);
    const key = toClosedKey({ user: connect.user, clientId });
    const previous = this.#closedWithBacklog.get(key);
    // This may end the previous connection synchronously, so the map is checked again below.
    if (previous !== undefined) previous.#buffering?.flushForReconnect();
    if (previous === undefined || !this.#closedWithBacklog.has(key)) {
      this.#admit(connect, admitted, authProperties);
      return;
    }
    const admitLater = (): void => {
      if (this.#connection.closed) {
        this.#leaveLoginQueue();
        return;
      }
      (previous.#buffering ?? previous.#connection).dropBacklog();
      this.#admit(connect, admitted, authProperties);
    };
    previous.#ended ??= new Pending();
    void endsInTime(this.#context.clock, earlierBacklogMs, previous.#ended.promise).then(admitLater);
  }

  /** Removes a will that the client may not leave. Wills that cause a refusal were handled by `#admitOrRefuse`. */
  #dropForbiddenWill(connect: ConnectPacket, principal: Principal): ConnectPacket {
    const { will } = connect;
    const { limits, reports } = this.#context;
    if (will === undefined || judgeWill(will.topic, principal, limits) === 'keep') return connect;
    const clientId = toClusterName(principal.scope.tenant?.name, this.#clientId);
    reports.add('willsDropped', clientId, 'it may not publish on the topic of its will', will.topic);
    return { ...connect, will: undefined };
  }

  /** Negotiates the limits of the connection (its terms), charges the quotas, opens the session and sends CONNACK. */
  #admit(original: ConnectPacket, { principal, untilMs, asked }: Admitted, authProperties: Properties): void {
    const connect = this.#dropForbiddenWill(original, principal);
    const context = this.#context;
    const connection = this.#connection;
    const { limits, packetBytesMax } = context;
    const { level } = connect;
    const tenant = principal.scope.tenant?.name;
    const clientId = toClusterName(tenant, this.#clientId);
    // A client that may not use the session of its client id still connects. It gets a session under a generated id,
    // which ends with the connection, so that it cannot take over or read the real one.
    const hasSession = principal.allows('mqtt-session', clientId);
    const terms = findTerms(connect, hasSession ? limits : { ...limits, sessionExpiryMaxMs: 0 });
    const generatedId = connect.clientId === '' ? this.#clientId : undefined;
    const offer = { limits, packetBytesMax, assignedClientId: generatedId, devices: context.devices };
    const properties = level === 5 ? { ...connackProperties(connect, terms, offer), ...authProperties } : noProperties;
    const size = writeConnack(level, { sessionPresent: true, code: 0, properties })?.length ?? 0;
    if (size > terms.packetBytesMax) {
      this.#refuse(connect, codes.tooLarge, 'it accepts no packet as large as its CONNACK');
      return;
    }
    const holding = this.#chargeQuota(connect, tenant);
    if (holding === undefined) return;
    const throttle = MessageThrottle.find({ context, holding, clientId, tenant });
    const buffering = (asked ?? throttle) && this.#createBuffering(asked, throttle, level, holding);
    const client = new BrokerClient({
      context,
      connection: buffering ?? connection,
      connect,
      willUserProperties: this.#willUserProperties,
      terms,
      principal,
      loginExpiresAtMs: untilMs,
      clientId,
      holding,
      mount: this.#mount,
    });
    const { user, cleanStart: isClean } = connect;
    const { expiryMs, receiveMax } = terms;
    const sessionId = hasSession ? clientId : toClusterName(tenant, context.generateClientId());
    const request = {
      clientId: sessionId,
      isClean,
      user,
      will: unpackWill(connect.will, this.#willUserProperties),
      level,
      expiryMs,
      receiveMax,
      remote: connection.remote,
      authorizerPermissions: asked,
      isClosing: () => connection.wasClosedByPeer === true && !connection.hasBacklog,
    };
    // `opened` is the session, or the reason code of a refusal.
    this.#cancelOpenSession = context.openSession(client, request, (opened) => {
      this.#leaveLoginQueue(typeof opened !== 'number');
      if (connection.closed) return false;
      if (typeof opened === 'number') {
        this.#refuse(connect, opened, describeSessionRefusal(opened));
        return false;
      }
      this.#client = client;
      // A hang-up before CONNACK could not be recorded in `#closedWithBacklog`, so record it now.
      if (this.#hasHungUp) this.onHangUp();
      // Release the closure, which would retain the state of the handshake for the lifetime of the connection.
      this.#cancelOpenSession = undefined;
      context.counters.connected += 1;
      const connack = writeConnack(level, { sessionPresent: opened.isSessionPresent, code: 0, properties });
      if (connack !== undefined) connection.send(connack);
      // Before MQTT 5, a client cannot know the size limit, so `skipsOversized` keeps its connection open after an
      // oversized packet.
      connection.admit({ idleTimeoutMs: terms.silenceMs, skipsOversized: level < 5 });
      this.#buffering = buffering;
      this.#checkPermissions(client, principal, opened);
      client.open(opened);
      connection.proceed();
      return true;
    });
  }

  #createBuffering(
    permissions: AuthorizerPermissions | undefined,
    throttle: MessageThrottle | undefined,
    level: MqttLevel,
    holding: Holding,
  ): BufferingConnection {
    const count = (bytes: number): void => holding.add('connections', 0, bytes);
    permissions?.reportHeapUseTo(count);
    const { limits, clock } = this.#context;
    const toRealTopic = (topic: string): string =>
      (limits.delayed && isDelayedTopic(topic) ? findDelayedTopic(topic, clock.wallMs())?.topic : undefined) ?? topic;
    const topicAliasMax = level === 5 ? limits.topicAliasMax : 0;
    const filtersMax = findPacketFiltersMax(limits);
    return new BufferingConnection({
      connection: this.#connection,
      authorizerPermissions: permissions,
      throttle,
      protocolLevel: level,
      topicAliasMax,
      filtersMax,
      toRealTopic,
      countHeapBytes: count,
      onDropped: () => this.onDropped(),
      mount: this.#mount,
    });
  }

  /**
   * Removes subscriptions that are no longer allowed. A persistent session may have made them with earlier permissions,
   * or at another listener. Then attaches the client to the packet buffer, if there is one.
   */
  #checkPermissions(client: BrokerClient, principal: Principal, entry: ConnectionSession): void {
    const { reports } = this.#context;
    const { subscriptions } = entry.session;
    for (const { text, filter, group } of subscriptions.values()) {
      const why = this.#findDenialReason(client.user, principal, { filter, group });
      if (why === undefined) continue;
      reports.add('filtersRefused', client.clientId, why, text);
      void entry.unsubscribe(text);
    }
    this.#buffering?.open({
      handlers: client,
      subscriptions: () => subscriptions.values(),
      onFiltersAuthorized: this.#context.invalidateRoutingCache,
      onFailure: () => client.close(codes.busy, 'its permissions cannot be checked now'),
    });
  }

  #findDenialReason(
    user: string | undefined,
    principal: Principal,
    subject: Subjects['mqtt-subscribe'],
  ): string | undefined {
    const { filter, group } = subject;
    if (!this.#context.gate.mayJoin(user, group)) return 'its group now belongs to other users';
    // A non-shared filter can stay if the client's reads are restricted, because each message is then checked on
    // delivery. A group member cannot: it would take messages from the other members and then drop them.
    if (group === undefined && !principal.readsAllMqtt) return undefined;
    const isAllowed = this.#mount?.has(filter) !== false && principal.allows('mqtt-subscribe', subject);
    return isAllowed ? undefined : 'its stored session has a filter that it may not subscribe to';
  }

  /** Counts the connection against its user's quotas. Above a limit, refuses it and returns `undefined`. */
  #chargeQuota(connect: ConnectPacket, tenant: string | undefined): Holding | undefined {
    const { users } = this.#context;
    const payer = users.payerOf(connect.user, tenant);
    const quotaResult =
      users.usage.findSizeRefusal(payer, connect.will?.payload.length ?? 0) ?? users.connect(payer, this.#clientId);
    if ('why' in quotaResult) {
      // A full heap is temporary. MQTT 3.1.1 has no code for an exceeded quota, and many of its clients would not retry
      // after such a refusal, so they get `busy` instead.
      this.#refuse(
        connect,
        quotaResult.limit === 'heap' && connect.level < 5 ? codes.busy : codes.quota,
        quotaResult.why,
      );
      return undefined;
    }
    this.#releaseQuota = () => quotaResult.end();
    quotaResult.holding.add('connections', 0, findConnectCost(connect));
    return quotaResult.holding;
  }

  #refuse(client: RefusedClient, code: number, why: string): void {
    this.#leaveLoginQueue();
    const { level, clientId, properties } = client;
    const bytesMax = properties?.packetBytesMax ?? Number.POSITIVE_INFINITY;
    // To fit the client's packet size limit, omit the reason string, or else the whole CONNACK.
    const candidates = [{ reasonString: why }, noProperties].map((candidateProperties) =>
      writeConnack(level, { sessionPresent: false, code, properties: candidateProperties }),
    );
    const connack = candidates.find((packet) => packet !== undefined && packet.length <= bytesMax);
    refuseClient(this.#context, this.#connection, { clientId: clientId.slice(0, 200), code, reason: why, connack });
  }
}

/** The parts of a CONNECT that are needed to refuse it. */
interface RefusedClient {
  readonly level: MqttLevel;
  readonly clientId: string;
  readonly properties?: Properties;
}

/**
 * Strips the user's own tenant from a client id. A tenant's device has a user name with a tenant prefix, such as
 * `tenant--acme.boiler-1`. Many devices use their user name as client id too, which must then mean the same client as
 * `boiler-1`.
 */
function toOwnClientId({ clientId, user = '' }: ConnectPacket): string {
  const idWithoutTenant = toOwnName(clientId);
  return idWithoutTenant !== '' && findTenant(clientId) === findTenant(user) ? idWithoutTenant : clientId;
}

/**
 * Whether the client id or the user names a tenant that the login does not belong to. Without this check, an
 * application hook that looks names up in the device directory would admit a tenant's device as a client without a
 * tenant.
 */
function claimsForeignTenant(
  { clientId, user: claimedUser }: ConnectPacket,
  ownId: string,
  { user = claimedUser, principal }: Admitted,
): boolean {
  const tenant = principal.scope.tenant?.name;
  if (findTenant(ownId) !== undefined || (findTenant(clientId) ?? tenant) !== tenant) return true;
  return tenant === undefined && findTenant(user ?? '') !== undefined;
}

function toClosedKey({ user, clientId }: Pick<BrokerClient, 'user' | 'clientId'>): string {
  return `${user ?? ''}\0${clientId}`;
}

function toCode({ fault }: Extract<ConnectResult, { readonly kind: 'refused' }>): number {
  if (fault === 'version') return codes.versionUnsupported;
  return fault === 'malformed' ? codes.malformed : codes.protocolError;
}

/** Maximum time that a CONNECT waits for the backlog of the previous connection. */
const earlierBacklogMs = 1000;

const droppedReason =
  'its connection ended while the message waited for an earlier message, for its permissions, for a busy node, or for a rate limit if one is set';

const unavailable: Verdict = { kind: 'refused', reason: 'unavailable' };

const refusalCodes = {
  'bad-credentials': codes.badCredentials,
  'not-authorized': codes.notAuthorized,
  unavailable: codes.unavailable,
  banned: codes.banned,
} as const;

function describeSessionRefusal(code: number): string {
  return code === codes.clientIdInvalid ? 'its client id belongs to another user' : 'its session cannot be opened';
}

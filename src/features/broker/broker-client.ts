import { assert } from '../../base/assert.ts';
import { after, type CancelTimer } from '../../base/clock.ts';
import { RateLimit } from '../../base/time/rate-limit.ts';
import type { Delivery } from './machine/delivery.ts';
import type { AcknowledgePacket, ConnectPacket, Properties, ReasonPacket } from '../../io/mqtt/machine/packets.ts';
import { readPacket } from '../../io/mqtt/machine/read-packet.ts';
import { codes } from '../../io/mqtt/machine/reason-codes.ts';
import { packetIdMax, type SessionLink } from './machine/session.ts';
import { OutgoingAliases } from '../../io/mqtt/machine/topic-aliases.ts';
import { pingresp, writeAcknowledgement, writeReason } from '../../io/mqtt/machine/write-packet.ts';
import { splitPublish, writePublish } from '../../io/mqtt/machine/write-publish.ts';
import type { PacketConnection, PacketHandlers } from '../../io/mqtt/packet-owner.ts';
import type { Principal } from '../../cluster/access/principal.ts';
import type { Revocation } from '../../cluster/access/revocations.ts';
import type { Unlisten } from '../../base/listeners.ts';
import { majorityMs } from '../../base/time/cautious-time.ts';
import { AuthExchange } from './auth-exchange.ts';
import type { BrokerContext, ConnectedClient, GroupMember } from './broker-context.ts';
import { dropWillIfForbidden } from './capabilities.ts';
import { type ClientTerms, expiryToMs, writeDisconnect } from './client-terms.ts';
import { type ClientPartDeps, IncomingMessages, type PartOwner } from './incoming-messages.ts';
import { findPacketFiltersMax, SubscriptionRequests } from './subscription-requests.ts';
import type { SessionClient, ConnectionSession } from './session-entry.ts';
import { matchesFilter } from '../../io/mqtt/machine/topic-filter.ts';
import type { DeviceOrigin } from '../devices/api/device.ts';
import { DeviceView } from './devices/device-view.ts';
import type { BufferingConnection } from './access/buffering-connection.ts';
import { denied } from './access/deny-list.ts';
import type { Holding } from '../../cluster/access/usage.ts';
import { type PackedUserProperties, unpackWill } from './compact-connect.ts';
import type { TopicMount } from './topic-mount.ts';

export interface BrokerClientDeps {
  readonly context: BrokerContext;
  readonly connection: PacketConnection & Partial<Pick<BufferingConnection, 'skipTenantWait'>>;
  /** The CONNECT packet, without user properties. */
  readonly connect: ConnectPacket;
  /** The user properties of the will, in packed form. */
  readonly willUserProperties: PackedUserProperties | undefined;
  /** The parameters that were negotiated for this connection. */
  readonly terms: ClientTerms;
  /** The client's identity and permissions. */
  readonly principal: Principal;
  /** Wall-clock time at which the login expires. */
  readonly loginExpiresAtMs: number | undefined;
  readonly clientId: string;
  /** Charges the resources of this connection, such as memory, to its owner. */
  readonly holding: Holding;
  /** Adds and removes the topic prefix of the client's tenant and listener, if there is one. */
  readonly mount: TopicMount | undefined;
}

/** Time allowed for sending DISCONNECT before a connection is destroyed to free memory. */
const disconnectGraceMs = 50;

/**
 * One admitted MQTT client of the broker, for the lifetime of its connection. The handshake creates it, and calls
 * `open` with the session after CONNACK.
 *
 * It decodes each packet and dispatches it: PUBLISH and PUBREL to `IncomingMessages`, SUBSCRIBE and UNSUBSCRIBE to
 * `SubscriptionRequests`, and acknowledgements to the session or the device view. The device view presents the client
 * to the device gateway, and sends it commands that bypass the session. In the other direction, the session calls
 * `publish` and `release`, which encode packets for this client.
 *
 * A handler returns `more` to read the next packet, `wait` to pause reading, and `stop` after a disconnect. `proceed`
 * resumes only when the rate limit, the incoming messages and the subscription requests all allow it.
 *
 * Every kind of disconnect goes through `#end`, which runs once. It sends DISCONNECT if needed, cancels the timers,
 * decides whether the will is kept, and leaves the session.
 */
export class BrokerClient implements PacketHandlers, SessionLink, SessionClient, ConnectedClient, PartOwner {
  readonly clientId: string;
  readonly user: string | undefined;
  readonly remote: string;
  readonly level: number;
  readonly #deps: BrokerClientDeps;
  /** Maximum number of filters in one packet. Decoding stops with a protocol error above it. */
  readonly #filtersMax: number;
  readonly #aliases: OutgoingAliases | undefined;
  readonly #device: DeviceView | undefined;
  readonly #rate: { readonly packets: RateLimit; readonly bytes: RateLimit } | undefined;
  /** Set while reading is paused because the client exceeded its rate. */
  #cancelPause: CancelTimer | undefined;
  #cancelExpiry: CancelTimer | undefined;
  #unlistenRevocations: Unlisten | undefined;
  /** The client's session. Undefined until `open`. */
  #sessionEntry: ConnectionSession | undefined;
  /** The dependencies that `#incoming` and `#subscriptionRequests` share. */
  #partDeps: ClientPartDeps | undefined;
  #incoming: IncomingMessages | undefined;
  #subscriptionRequests: SubscriptionRequests | undefined;
  /** The latest re-authentication exchange. */
  #reauthentication: AuthExchange | undefined;
  #isClosed = false;

  constructor(deps: BrokerClientDeps) {
    const { context, connect, connection, terms, clientId, principal } = deps;
    this.#deps = deps;
    this.clientId = clientId;
    this.user = connect.user;
    this.remote = connection.remote;
    this.level = connect.level;
    this.#filtersMax = 10 * findPacketFiltersMax(context.limits);
    this.#aliases = terms.topicAliasMax > 0 ? new OutgoingAliases(terms.topicAliasMax, deps.holding) : undefined;
    // A client whose account is confined to a topic prefix cannot be a device, so its messages bypass the device
    // gateway.
    const devices = principal.scope.prefix === undefined ? context.devices : undefined;
    this.#device = devices && new DeviceView(this, principal, devices, context.reports);
    const { packetsPerSecondMax: packets = context.limits.packetsPerSecondMax } = principal.quotas;
    const { bytesPerSecondMax: bytes = context.limits.bytesPerSecondMax } = principal.quotas;
    // A rate of 0 is no limit.
    if (packets + bytes > 0) {
      this.#rate = { packets: new RateLimit(packets || Infinity), bytes: new RateLimit(bytes || Infinity) };
    }
  }

  get holding(): Holding {
    return this.#deps.holding;
  }

  get readRetained(): BrokerContext['readRetained'] {
    return this.#deps.context.readRetained;
  }

  get gate(): BrokerContext['gate'] {
    return this.#deps.context.gate;
  }

  get scheme(): string {
    return this.#deps.connection.scheme;
  }

  get hasReasonCodes(): boolean {
    return this.#deps.terms.level === 5;
  }

  /**
   * The client's Receive Maximum, less the device commands in flight. Commands have priority, because their callers are
   * waiting.
   */
  get receiveMax(): number {
    return this.#deps.terms.receiveMax - (this.#device?.commandCount ?? 0);
  }

  /** The client's Receive Maximum, less the session's messages in flight. */
  get commandsMax(): number {
    return this.#deps.terms.receiveMax - (this.#sessionEntry?.session.sentCount ?? 0);
  }

  get isFull(): boolean {
    return this.#deps.connection.isFull;
  }

  get awaitsAcknowledgement(): boolean {
    return this.#incoming?.hasPending === true;
  }

  get hasBacklog(): boolean {
    const { connection, context } = this.#deps;
    return (
      connection.hasBacklog ||
      (this.#sessionEntry !== undefined && context.unroutedQos0Senders.has(this.#sessionEntry.session))
    );
  }

  get awaitsReply(): boolean {
    return this.#device?.awaitsReply === true;
  }

  refuseCommands(): void {
    this.#device?.refuseCommands();
  }

  resumeDevice(origin: DeviceOrigin): void {
    this.#device?.resumeDevice(origin);
  }

  get hasWill(): boolean {
    return this.#deps.connect.will !== undefined;
  }

  /**
   * Keeps the client's devices online while it moves to another node, until the returned function is called. Returns
   * `undefined` if its next connection might not take the devices over.
   */
  keepDevicesOnline(): (() => void) | undefined {
    // The next connection takes the devices over if it has the same client id, which a persistent session implies, or
    // if it subscribes to the devices' commands, as this one did.
    const willReclaimDevices = this.#sessionEntry?.isStored === true || this.#device?.takesCommands === true;
    return willReclaimDevices ? this.#device?.postponeEnd() : undefined;
  }

  isOpen(): boolean {
    return !this.#isClosed;
  }

  isSubscribed(topic: string): boolean {
    const subscriptions = [...(this.#sessionEntry?.session.subscriptions.values() ?? [])];
    return subscriptions.some(({ filter, group }) => group === undefined && matchesFilter(filter, topic));
  }

  /** Attaches the session, after CONNACK was sent. */
  open(entry: ConnectionSession): void {
    const { context, principal, loginExpiresAtMs: untilMs } = this.#deps;
    const { session } = entry;
    this.#sessionEntry = entry;
    session.attach(this, context.clock.now());
    context.onClient('connected', this);
    // The login or the deny list may have changed while the session was being opened.
    this.#unlistenRevocations = principal.revoked.listen((revocation) => this.revoke(revocation));
    if (context.gate.denyList.denies(this)) this.revoke(denied);
    if (this.#isClosed) return;
    this.holding.allowClosing((why) => this.#closeForHeap(why));
    // A client that resumes its session does not subscribe again, so the device view learns of the stored subscriptions
    // here.
    for (const { text, qos } of session.subscriptions.values()) this.#device?.onSubscribe(text, qos);
    if (context.devices?.exclusive !== undefined) this.#device?.attachToGateway();
    this.#expireAt(untilMs);
  }

  onPacket(bytes: Uint8Array): 'more' | 'wait' | 'stop' {
    this.#deps.context.traffic.bytesIn += bytes.length;
    const result = this.#handlePacket(bytes);
    const type = (bytes[0] ?? 0) >> 4;
    // Packet types 4 to 7 are acknowledgements. They are exempt from the rate limit, because the client does not
    // control their number.
    if (result === 'stop' || (type >= 4 && type <= 7)) return result;
    const waitMs = this.#chargeRate(bytes.length);
    if (waitMs === 0) return result;
    const { clock, reports } = this.#deps.context;
    reports.add('throttled', this.clientId, 'it sends more than packetsPerSecondMax, bytesPerSecondMax or a quota');
    this.#cancelPause = clock.setTimer(after(clock.now(), waitMs), () => {
      this.#cancelPause = undefined;
      this.proceed();
    });
    return 'wait';
  }

  /** Charges a packet to the rate limits of this connection. Returns how many milliseconds to pause. */
  #chargeRate(bytes: number): number {
    if (this.#rate === undefined) return 0;
    const now = this.#deps.context.clock.now();
    this.#rate.packets.spend(1, now);
    this.#rate.bytes.spend(bytes, now);
    return Math.max(this.#rate.packets.waitMs(now), this.#rate.bytes.waitMs(now));
  }

  /**
   * Builds the dependencies of `IncomingMessages` and `SubscriptionRequests`. Both are created on first use, because
   * many clients only publish, only subscribe, or are idle.
   */
  #createPartDeps(): ClientPartDeps {
    const { context, terms, principal } = this.#deps;
    const entry = this.#sessionEntry;
    assert(entry !== undefined, 'a session before the first packet');
    return {
      context,
      sessionEntry: entry,
      session: entry.session,
      terms,
      principal,
      user: this.user,
      holding: this.holding,
      // `undefined` means that the client may read everything, so the check can be skipped.
      mayRead:
        (this.#device ?? this.#deps.mount) === undefined && principal.readsAllMqtt
          ? undefined
          : (topic, publisher) => this.mayRead(topic, publisher),
      device: this.#device,
      client: this,
    };
  }

  #ensureIncoming(): IncomingMessages {
    return (this.#incoming ??= new IncomingMessages((this.#partDeps ??= this.#createPartDeps())));
  }

  #ensureSubscriptionRequests(): SubscriptionRequests {
    return (this.#subscriptionRequests ??= new SubscriptionRequests((this.#partDeps ??= this.#createPartDeps())));
  }

  proceed(): void {
    if (
      this.#cancelPause === undefined &&
      this.#incoming?.isFull !== true &&
      this.#subscriptionRequests?.isWaiting !== true
    ) {
      this.#deps.connection.proceed();
    }
  }

  #expireAt(untilMs: number | undefined): void {
    this.#cancelExpiry?.();
    if (untilMs === undefined || this.#isClosed) return;
    const { clock } = this.#deps.context;
    // `majorityMs` is the wall time on which most nodes agree.
    const leftMs = untilMs - majorityMs(clock);
    if (leftMs <= 0) {
      this.close(codes.connectTime, 'its login has expired');
      return;
    }
    // The wall clock can jump, so check it again at least every hour.
    this.#cancelExpiry = clock.setTimer(after(clock.now(), Math.min(leftMs, 3_600_000)), () => this.#expireAt(untilMs));
  }

  #handlePacket(bytes: Uint8Array): 'more' | 'wait' | 'stop' {
    const { terms, mount, context } = this.#deps;
    const read = readPacket(bytes, terms.level, context.devices?.exclusive !== undefined, this.#filtersMax);
    const packet = mount === undefined || typeof read === 'string' ? read : mount.mount(read);
    if (typeof packet === 'string') {
      const code = packet === 'malformed' ? codes.malformed : codes.protocolError;
      return this.violate(code, `a packet of type ${(bytes[0] ?? 0) >> 4} is ${packet}`);
    }
    if (packet.kind === 'publish') return this.#ensureIncoming().onPublish(packet);
    if (packet.kind === 'subscribe') return this.#ensureSubscriptionRequests().subscribe(packet);
    if (packet.kind === 'unsubscribe') return this.#ensureSubscriptionRequests().unsubscribe(packet);
    if (packet.kind === 'pingreq') return this.send(pingresp);
    if ('packetId' in packet) return this.#onAcknowledgement(packet);
    return this.#onAuthOrDisconnect(packet);
  }

  /** Receives the start of a packet that exceeds the size limit. */
  onLarge(start: Uint8Array): 'more' | 'stop' {
    return this.#ensureIncoming().onLarge(start);
  }

  onFramingError(error: 'malformed' | 'too-large'): void {
    const code = error === 'malformed' ? codes.malformed : codes.tooLarge;
    this.violate(code, error === 'malformed' ? 'its bytes are not MQTT' : 'a packet is too large');
  }

  onIdleTimeout(): void {
    this.#end({ code: codes.keepAlive, why: 'it sent nothing for too long', how: this.isFull ? 'destroy' : 'end' });
  }

  onDrain(): void {
    this.#sessionEntry?.session.proceed(this.#deps.context.clock.now());
    this.#subscriptionRequests?.proceed();
  }

  onClosed(): void {
    this.#end({ code: undefined, why: 'the connection was lost', how: 'none' });
  }

  /**
   * Whether a message may be delivered. Besides needing the permission, a device gets no messages on topics that are
   * only for the device gateway, such as one on which all devices report. Nor does it get its own messages back where
   * it could mistake them for commands.
   */
  mayRead(topic: string, publisher?: string): boolean {
    if (this.#deps.mount?.has(topic) === false || this.#device?.isPrivate(topic) === true) return false;
    const isEcho = publisher === this.clientId && this.#device?.isEcho(topic) === true;
    return !isEcho && this.#deps.principal.allows('mqtt-read', topic);
  }

  /** The client as a member of shared subscriptions, or `undefined` if it has none. */
  get member(): GroupMember | undefined {
    const entry = this.#sessionEntry;
    if (entry?.hasGroups !== true) return undefined;
    const { subscriptions } = entry.session;
    return { principal: this.#deps.principal, subscriptions, unsubscribe: (text) => entry.unsubscribe(text) };
  }

  /** Disconnects the client with a reason. */
  close(code: number, why: string, properties: Properties = {}): void {
    const { connection } = this.#deps;
    // Process the buffered packets now, rather than lose them because they wait for their tenant's time slice.
    if (code === codes.takenOver) connection.skipTenantWait?.('takeover');
    if (code === codes.stopping || code === codes.useAnotherServer) {
      connection.skipTenantWait?.('stop');
      connection.dropBacklog();
    }
    if (!this.#isClosed && (code === codes.quota || code === codes.busy || code === codes.tooLarge)) {
      this.#deps.context.reports.add('evicted', this.clientId, why);
    }
    this.#end({ code, why, how: 'end', properties });
  }

  /**
   * Disconnects the client for the heap guard, which keeps clients from filling the node's memory. A persistent session
   * is kept. The socket is destroyed shortly after, because a graceful close would let the client hold the memory
   * indefinitely.
   */
  #closeForHeap(why: string): void {
    const { willUserProperties: willPairs, connection, context, connect } = this.#deps;
    const dropsWill = willPairs?.isHeavy === true && connect.will !== undefined && !this.#isClosed;
    // A heavy will has large user properties. Decoding and publishing many of those would fill the heap even more.
    if (dropsWill) context.reports.add('willsDropped', this.clientId, `its will is heavy, and ${why}`);
    this.#end({ code: codes.quota, why, how: 'end', dropsWill });
    context.clock.setTimer(after(context.clock.now(), disconnectGraceMs), () => connection.destroy());
  }

  /**
   * Disconnects the client because its login is no longer valid, and ends its session unless `keepsSessions` is set.
   */
  revoke({ why, keepsSessions, late }: Revocation): void {
    if (this.#isClosed) return;
    this.#deps.context.counters.revoked += 1;
    // `late` is set if this node has learned of the change with a delay. Unless this node checks the credentials itself
    // (`isCheckedHere`), the client may then have logged in after the change, and its session may be legitimate. In
    // that case the session is not ended here; the node that stores it decides.
    const mayPostdateChange = late?.isCheckedHere === false;
    if (!keepsSessions && !mayPostdateChange && this.#sessionEntry !== undefined) {
      this.#sessionEntry.session.expiryMs = 0;
    }
    this.#end({ code: codes.notAuthorized, why, how: 'end', dropsWill: true });
  }

  /** Sends a message to the client. Returns false if it is too large for the client, or outside its topic prefix. */
  publish(delivery: Delivery, dup: boolean): boolean {
    const { terms, mount } = this.#deps;
    const { message, qos, packetId, retain } = delivery;
    if (mount?.has(message.topic) === false) return false;
    const clientProperties = terms.level === 5 ? this.#findClientProperties(delivery) : undefined;
    const omitTopic = clientProperties?.topicAlias !== undefined && clientProperties.isAliasKnown;
    const unmounted = mount === undefined ? message : mount.unmount(message);
    const fields = { qos, packetId, dup, retain, subscriberProperties: clientProperties?.properties, omitTopic };
    // A large packet is split into a prefix for this client and a tail that all subscribers share.
    const parts = splitPublish(terms.level, unmounted, fields, message);
    const isSent =
      parts === undefined
        ? this.#sendIfItFits(writePublish(terms.level, unmounted, fields))
        : this.#sendIfItFits(...parts);
    if (!isSent) {
      if (clientProperties?.topicAlias !== undefined && !omitTopic) this.#aliases?.forget(message.topic);
      return false;
    }
    this.#countSent(message.payload.length, dup);
    return true;
  }

  #countSent(bytes: number, isRepeated: boolean): void {
    const { context, holding } = this.#deps;
    context.traffic.payloadOut += bytes;
    if (isRepeated) {
      context.counters.repeated += 1;
      return;
    }
    context.counters.messagesOut += 1;
    holding.meter?.countOut(bytes);
  }

  #sendIfItFits(first: Uint8Array, rest?: Uint8Array): boolean {
    if (first.length + (rest?.length ?? 0) > this.#deps.terms.packetBytesMax) return false;
    this.send(first);
    if (rest !== undefined) this.send(rest);
    return true;
  }

  /** Sends PUBREL for a QoS 2 message that the client has received. */
  release(packetId: number): void {
    this.send(writeAcknowledgement('pubrel', packetId));
  }

  /**
   * Returns the properties that are specific to this client, or `undefined` if there are none, so that the encoded
   * packet can be shared.
   */
  #findClientProperties({ message, subscriptionIds }: Delivery): ClientProperties | undefined {
    const { expiresAt, templates, topic } = message;
    // `templates` are encoded packets that several clients share. An alias would prevent that sharing.
    const alias = templates === undefined ? this.#aliases?.find(topic) : undefined;
    if (expiresAt === undefined && subscriptionIds === undefined && alias === undefined) return undefined;
    const leftMs = expiresAt === undefined ? 0 : expiresAt - this.#deps.context.clock.now();
    // A timestamp from a clock that is ahead can give an expiry above the range of the property.
    const messageExpiry = Math.min(0xffff_ffff, Math.max(0, Math.ceil(leftMs / 1000)));
    return {
      properties: {
        ...(expiresAt === undefined ? {} : { messageExpiry }),
        ...(subscriptionIds === undefined ? {} : { subscriptionIds }),
        ...(alias === undefined ? {} : { topicAlias: alias.alias }),
      },
      topicAlias: alias?.alias,
      isAliasKnown: alias?.isKnown === true,
    };
  }

  #onAcknowledgement(packet: AcknowledgePacket): 'more' | 'stop' {
    const { kind, packetId, code } = packet;
    // Packet ids above `packetIdMax` are reserved for device commands, which bypass the session.
    if (kind === 'pubrel') this.#ensureIncoming().onPubrel(packetId);
    else if (kind === 'puback' && packetId > packetIdMax) {
      this.#device?.onPuback(packetId, code);
      this.onDrain();
    } else if (this.#acknowledgeToSession(packet)) {
      // The acknowledgement has freed a place within the client's Receive Maximum. Pending device commands get it
      // first.
      if (this.#device?.proceed() === true) this.onDrain();
      else this.#subscriptionRequests?.proceed();
    } else if (this.#sessionEntry?.session.hasSent(packetId) === true) {
      return this.violate(
        codes.protocolError,
        `${kind.toUpperCase()} does not fit the message with its packet identifier`,
      );
    } else if (kind === 'pubrec' && code < 0x80) {
      // Send PUBREL anyway, so that the client releases a packet id that this session does not know (4.3.3).
      this.send(writeAcknowledgement('pubrel', packetId, this.level === 5 ? codes.packetIdUnknown : 0));
    }
    return 'more';
  }

  /** Passes an acknowledgement to the session. Returns false if the session does not expect it. */
  #acknowledgeToSession({ kind, packetId, code }: AcknowledgePacket): boolean {
    const session = this.#sessionEntry?.session;
    const now = this.#deps.context.clock.now();
    if (session === undefined) return false;
    if (kind === 'puback') return session.onPuback(packetId, code, now);
    return kind === 'pubrec' ? session.onPubrec(packetId, code, now) : session.onPubcomp(packetId, now);
  }

  #onAuthOrDisconnect(packet: ReasonPacket): 'more' | 'stop' {
    return packet.kind === 'auth' ? this.#onAuth(packet) : this.#onDisconnect(packet);
  }

  /**
   * Handles re-authentication. A client may start it at any time with the method of its CONNECT, and its other packets
   * continue meanwhile (4.12.1).
   */
  #onAuth(packet: ReasonPacket): 'more' | 'stop' {
    const { context, connect, connection, clientId } = this.#deps;
    const { authMethod: method } = connect.properties;
    if (this.#reauthentication?.onAuth(packet) === true) return 'more';
    const isNew = packet.code === codes.authenticateAgain && this.#reauthentication?.isOver !== false;
    if (!isNew || method === undefined || packet.properties.authMethod !== method) {
      return this.violate(codes.protocolError, 'an AUTH packet that nobody waits for');
    }
    const { remote, certificate } = connection;
    const { user, password } = connect;
    const nextStep = context.gate.beginExchange(method, { clientId, user, password, remote, certificate });
    if (nextStep === undefined) {
      return this.violate(codes.authMethod, 'its authentication method is not known any more');
    }
    this.#reauthentication = new AuthExchange({
      method,
      nextStep,
      send: (result) => this.send(result),
      onEnd: (outcome) => {
        const data = outcome.data === undefined ? {} : { authData: outcome.data };
        if (outcome.kind === 'admitted' && (outcome.user ?? user) === user) {
          this.send(writeReason('auth', 0, { authMethod: method, ...data }));
          this.#expireAt(outcome.untilMs);
        } else if (outcome.kind === 'refused' && outcome.reason === 'unavailable') {
          this.close(codes.busy, 'its login cannot be checked now');
        } else this.close(codes.notAuthorized, 'it did not authenticate again');
      },
    });
    void this.#reauthentication.begin(packet.properties.authData);
    return 'more';
  }

  #onDisconnect({ code, properties }: ReasonPacket): 'stop' {
    const { terms, context } = this.#deps;
    const session = this.#sessionEntry?.session;
    if (properties.sessionExpiry !== undefined && session !== undefined) {
      if (terms.expiryMs === 0 && properties.sessionExpiry > 0) {
        return this.violate(codes.protocolError, 'DISCONNECT prolongs a session that ends with its connection');
      }
      session.expiryMs = Math.min(context.limits.sessionExpiryMaxMs, expiryToMs(properties.sessionExpiry));
    }
    // Only a normal disconnect (reason code 0) cancels the will.
    this.#end({ code: undefined, why: 'it disconnected', how: 'end', dropsWill: code === 0 });
    return 'stop';
  }

  send(packet: Uint8Array): 'more' {
    const { connection, terms, context } = this.#deps;
    context.traffic.bytesOut += packet.length;
    // A packet above the client's size limit must not be sent (3.1.2.11.4). Disconnect, or the client would wait
    // forever for the response.
    if (packet.length <= terms.packetBytesMax) connection.send(packet);
    else this.close(codes.tooLarge, 'it accepts no packet as large as its answer');
    return 'more';
  }

  /** Disconnects the client for a protocol violation. */
  violate(code: number, why: string): 'stop' {
    const { context } = this.#deps;
    if (this.#isClosed) return 'stop';
    context.reports.add('violations', this.clientId, `${why} (from ${this.remote})`);
    this.#end({ code, why, how: 'end' });
    return 'stop';
  }

  #endWaits(): void {
    this.#incoming?.end();
    this.#subscriptionRequests?.end();
    for (const cancel of [this.#cancelPause, this.#cancelExpiry, this.#unlistenRevocations]) cancel?.();
  }

  #end({ code, why, how, properties = {}, dropsWill = false }: DisconnectOptions): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    const { connection, context, connect, willUserProperties: willPairs, terms } = this.#deps;
    const disconnectPacket = writeDisconnect(terms, code, why, properties);
    if (disconnectPacket !== undefined) connection.send(disconnectPacket);
    if (how === 'end') connection.end();
    else if (how === 'destroy') connection.destroy();
    this.#endWaits();
    // `dropWillIfForbidden` returns true if the client has meanwhile lost the permission for the topic of its will.
    const keepsWill = !dropsWill && !dropWillIfForbidden(this.#deps);
    const will = keepsWill ? unpackWill(connect.will, willPairs) : undefined;
    // The second argument is true if the client has sent a normal DISCONNECT, which has no `code` here and cancels the
    // will.
    this.#device?.end(code, dropsWill && code === undefined, will);
    context.onClient('disconnected', this);
    if (this.#sessionEntry !== undefined) context.leaveSession(this.#sessionEntry, why, keepsWill);
  }
}

interface ClientProperties {
  readonly properties: Properties;
  readonly topicAlias: number | undefined;
  readonly isAliasKnown: boolean;
}

/** How a client is disconnected. */
interface DisconnectOptions {
  /** The reason code for an MQTT 5 client. Undefined if the client itself ended the connection. */
  readonly code: number | undefined;
  readonly why: string;
  /** Whether the socket is closed gracefully, destroyed, or left alone because it is closed already. */
  readonly how: 'end' | 'destroy' | 'none';
  readonly properties?: Properties;
  readonly dropsWill?: boolean;
}

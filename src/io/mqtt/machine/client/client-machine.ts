import { ByteWriter } from '../../../../base/bytes.ts';
import { type FrameAction, PacketFramer } from '../packet-framer.ts';
import { type MqttLevel, noProperties, type Properties, type PublishPacket, type SubscribeFilter } from '../packets.ts';
import { readPublishStart } from '../read-packet.ts';
import { codes } from '../reason-codes.ts';
import { type Connack, writeAcknowledgement } from '../write-packet.ts';
import {
  addPublish,
  type ClientLogin,
  type ClientMessage,
  readServerPacket,
  describeServerCode,
  writeConnect,
  writeSubscribe,
} from './client-packets.ts';

export interface ClientLimits {
  /** Response timeout. The connection fails if a response is outstanding and the server sends nothing for this long. */
  readonly responseTimeoutMs: number;
  /** Maximum number of unacknowledged messages, at most 65,000. The server may allow fewer. */
  readonly inFlightMax: number;
  readonly packetBytesMax: number;
}

/** Callbacks of a `ClientMachine`. `Token` is the value that the driver passed to `publish` with a message. */
export interface ClientEffects<Token> {
  connected(connack: Connack): void;
  /** A message has arrived. Its payload is valid only during the call. Pass each message to `acknowledge`, in order. */
  message(packet: PublishPacket): void;
  /** A message above `packetBytesMax` was skipped. It must still be passed to `acknowledge`. */
  skipped(packet: Pick<PublishPacket, 'topic' | 'qos' | 'packetId'>): void;
  /**
   * A publish has completed. A code of 0x80 or above means that it was refused. At QoS 0, and for an oversized message,
   * this is called synchronously from `publish`.
   */
  published(token: Token, code: number): void;
  /** Called once per `subscribe` call, with the reason codes in the order of its filters. */
  subscribed(packetId: number, codes: readonly number[]): void;
  /**
   * The connection has failed, and the driver must close it. No further callbacks follow. The kinds are:
   * - `refused`: the server has rejected the login, or has disconnected for a reason that no single message caused.
   * - `closed`: any other DISCONNECT.
   * - `silent`: the response timeout has expired.
   * - `protocol`: the server has sent an invalid packet.
   */
  failed(kind: 'refused' | 'silent' | 'closed' | 'protocol', reason: string): void;
}

/** A pending `subscribe` call, which can span several SUBSCRIBE packets. */
interface PendingSubscribe {
  /** Identifier of the first packet, which also identifies the call. */
  readonly packetId: number;
  /** SUBACK codes by packet identifier. The value is `undefined` until that SUBACK arrives. */
  readonly codesByPacketId: Map<number, readonly number[] | undefined>;
}

/** Maximum number of filters in one SUBSCRIBE. AWS IoT Core disconnects a client that sends more. */
const packetFiltersMax = 8;
/**
 * Assumed minimum bandwidth (64 kbit/s). The response timeout is extended by the time to send the oldest in-flight
 * message at this rate.
 */
const slowBytesPerMs = 8;
/**
 * DISCONNECT reason codes that no single message can have caused: busy, shutdown, keep-alive timeout, takeover, rate
 * limits, quota, administrative action, redirection, and maximum connect time.
 */
const connectionLevelCodes: ReadonlySet<number> = new Set([
  0x89, 0x8b, 0x8d, 0x8e, 0x96, 0x97, 0x98, 0x9c, 0x9d, 0x9f, 0xa0,
]);

/**
 * Protocol state of one MQTT client connection, without I/O. The driver (`ClientConnection`) passes in received bytes,
 * sends `takeOutput()` after each call, and calls `tick` at `nextMs`.
 *
 * States:
 * - `connecting`: CONNECT has been written, and only CONNACK is accepted.
 * - `open`: the driver may publish and subscribe, and pings are sent.
 * - `ended`: entered on failure or `disconnect`. It is final, and input is ignored.
 *
 * A packet identifier is not reused while it is in `#inFlight` or `#subscribing`. The response timeout runs only while
 * a response is outstanding, and any received byte restarts it. `failed` is called at most once.
 *
 * The client publishes only at QoS 0 and 1, because QoS 2 would need packet identifiers that outlive the connection.
 */
export class ClientMachine<Token> {
  readonly #limits: ClientLimits;
  readonly #effects: ClientEffects<Token>;
  readonly #framer: PacketFramer;
  readonly #output = new ByteWriter();
  /** QoS 1 messages that await their PUBACK, by packet identifier, oldest first. */
  readonly #inFlight = new Map<number, { readonly token: Token; readonly bytes: number }>();
  /**
   * Pending `subscribe` calls, by the identifier of each of their packets. All identifiers of a call stay reserved
   * until its last SUBACK.
   */
  readonly #subscribing = new Map<number, PendingSubscribe>();
  /** The protocol level, and the properties of the server's CONNACK, which announce its limits. */
  readonly #server: { readonly level: MqttLevel; connackProperties: Properties };
  #state: 'connecting' | 'open' | 'ended' = 'connecting';
  #keepAliveMs: number;
  #lastId = 0;
  /** Number of PINGREQ packets that await their PINGRESP. */
  #pendingPings = 0;
  #lastPingMs: number;
  /** Start of the response timeout: when the server last sent bytes, or when a response became outstanding. */
  #silentSinceMs: number;

  constructor(nowMs: number, login: ClientLogin, limits: ClientLimits, effects: ClientEffects<Token>) {
    this.#limits = limits;
    this.#effects = effects;
    this.#server = { level: login.level, connackProperties: noProperties };
    this.#keepAliveMs = login.keepAlive * 1000;
    this.#lastPingMs = nowMs;
    this.#silentSinceMs = nowMs;
    this.#framer = new PacketFramer(limits.packetBytesMax);
    this.#framer.onLarge = (start) => this.#onOversized(start);
    this.#output.bytes(writeConnect(login));
  }

  /** Number of messages that `publish` can accept now. */
  get capacity(): number {
    if (this.#state !== 'open') return 0;
    return (
      Math.min(this.#limits.inFlightMax, this.#server.connackProperties.receiveMax ?? 0xffff) - this.#inFlight.size
    );
  }

  get inFlight(): number {
    return this.#inFlight.size;
  }

  /** True while a response from the server is outstanding. */
  get isWaiting(): boolean {
    return this.#state === 'connecting' || this.#inFlight.size + this.#subscribing.size + this.#pendingPings > 0;
  }

  /** Token of the oldest unacknowledged message. */
  get oldest(): Token | undefined {
    return this.#inFlight.values().next().value?.token;
  }

  /** Time at which `tick` must be called next, or `Infinity`. */
  get nextMs(): number {
    return this.#state === 'ended' ? Infinity : Math.min(this.#deadlineMs, this.#nextPingMs);
  }

  takeOutput(): Uint8Array | undefined {
    if (this.#output.length === 0) return undefined;
    const bytes = this.#output.take();
    this.#output.reset();
    return bytes;
  }

  receive(nowMs: number, bytes: Uint8Array): void {
    if (this.#state === 'ended') return;
    this.#silentSinceMs = nowMs;
    if (this.#framer.push(bytes, this.#onPacket) === 'malformed') this.#failProtocol();
  }

  /**
   * Checks the response timeout, and sends a ping if one is due. `isPaused` means that the driver is not reading, so
   * the timeout restarts.
   */
  tick(nowMs: number, isPaused = false): void {
    if (isPaused) this.#silentSinceMs = nowMs;
    if (nowMs >= this.#deadlineMs) this.#fail('silent', `no answer within ${this.#limits.responseTimeoutMs} ms`);
    else if (nowMs >= this.#nextPingMs) this.ping(nowMs);
  }

  ping(nowMs: number): void {
    this.#expectResponse(nowMs);
    this.#pendingPings += 1;
    this.#lastPingMs = nowMs;
    // PINGREQ.
    this.#output.u16(0xc0_00);
  }

  /** Publishes a message. The caller must ensure that `capacity` is positive and the topic is valid. */
  publish(nowMs: number, message: ClientMessage, token: Token): void {
    // A packet identifier of 0 sends the message at QoS 0.
    const packetId = message.qos === 0 || this.#server.connackProperties.qosMax === 0 ? 0 : this.#nextId();
    if (!addPublish(this.#output, message, packetId, this.#server)) this.#effects.published(token, codes.tooLarge);
    else if (packetId === 0) this.#effects.published(token, 0);
    else {
      this.#expectResponse(nowMs);
      this.#inFlight.set(packetId, { token, bytes: message.payload.length });
    }
  }

  /** Subscribes to one or more filters. Returns the packet identifier that will be passed to `subscribed`. */
  subscribe(nowMs: number, filters: readonly SubscribeFilter[]): number {
    const call: PendingSubscribe = { packetId: this.#nextId(), codesByPacketId: new Map() };
    this.#expectResponse(nowMs);
    for (let start = 0; start < filters.length; start += packetFiltersMax) {
      const packetId = start === 0 ? call.packetId : this.#nextId();
      call.codesByPacketId.set(packetId, undefined);
      this.#subscribing.set(packetId, call);
      this.#output.bytes(writeSubscribe(this.#server.level, packetId, filters.slice(start, start + packetFiltersMax)));
    }
    return call.packetId;
  }

  acknowledge({ qos, packetId }: Pick<PublishPacket, 'qos' | 'packetId'>): void {
    if (qos === 0 || this.#state !== 'open') return;
    this.#output.bytes(writeAcknowledgement(qos === 1 ? 'puback' : 'pubrec', packetId));
  }

  /** Writes DISCONNECT, so that the server discards the will. */
  disconnect(): void {
    if (this.#state === 'open') this.#output.u16(0xe0_00);
    this.#state = 'ended';
  }

  get #deadlineMs(): number {
    if (!this.isWaiting) return Infinity;
    const bytes = this.#inFlight.values().next().value?.bytes ?? 0;
    return this.#silentSinceMs + this.#limits.responseTimeoutMs + bytes / slowBytesPerMs;
  }

  /**
   * Time of the next ping. A busy client pings too, because sending QoS 0 messages does not prove that the server is
   * alive.
   */
  get #nextPingMs(): number {
    return this.#state === 'open' && this.#keepAliveMs > 0 ? this.#lastPingMs + this.#keepAliveMs : Infinity;
  }

  #expectResponse(nowMs: number): void {
    if (!this.isWaiting) this.#silentSinceMs = nowMs;
  }

  #nextId(): number {
    do this.#lastId = (this.#lastId % 0xffff) + 1;
    while (this.#inFlight.has(this.#lastId) || this.#subscribing.has(this.#lastId));
    return this.#lastId;
  }

  readonly #onPacket = (bytes: Uint8Array): FrameAction => {
    const packet = readServerPacket(bytes, this.#server.level);
    // A string is a parse error. CONNACK must be the first packet, and must not come again.
    if (typeof packet === 'string' || (packet.kind === 'connack') !== (this.#state === 'connecting')) {
      this.#failProtocol();
    } else if (packet.kind === 'puback') this.#onPuback(packet.packetId, packet.code);
    else if (packet.kind === 'publish') this.#effects.message(packet);
    else if (packet.kind === 'connack') this.#onConnack(packet);
    else if (packet.kind === 'pingresp') this.#pendingPings = Math.max(0, this.#pendingPings - 1);
    else if (packet.kind === 'pubrel') this.#output.bytes(writeAcknowledgement('pubcomp', packet.packetId));
    else if (packet.kind === 'disconnect') {
      this.#fail(
        connectionLevelCodes.has(packet.code) ? 'refused' : 'closed',
        `the server disconnects: ${describeServerCode(packet.code)}`,
      );
    } else if (packet.kind === 'suback') this.#onSuback(packet.packetId, packet.codes);
    else this.#failProtocol();
    return this.#state === 'ended' ? 'stop' : 'more';
  };

  #onOversized(start: Uint8Array): FrameAction {
    const packet = this.#state === 'open' ? readPublishStart(start) : undefined;
    if (packet === undefined) this.#failProtocol();
    else this.#effects.skipped(packet);
    return this.#state === 'ended' ? 'stop' : 'more';
  }

  #onConnack(connack: Connack): void {
    const { code, properties } = connack;
    if (code !== 0) {
      this.#fail('refused', `the server refuses the connection: ${describeServerCode(code)}`);
      return;
    }
    this.#state = 'open';
    this.#server.connackProperties = properties;
    if (properties.serverKeepAlive !== undefined) this.#keepAliveMs = properties.serverKeepAlive * 1000;
    this.#effects.connected(connack);
  }

  #onPuback(packetId: number, code: number): void {
    const sent = this.#inFlight.get(packetId);
    if (sent === undefined) return;
    this.#inFlight.delete(packetId);
    this.#effects.published(sent.token, code);
  }

  #onSuback(packetId: number, granted: readonly number[]): void {
    const call = this.#subscribing.get(packetId);
    if (call === undefined) {
      this.#failProtocol();
      return;
    }
    const results = [...call.codesByPacketId.set(packetId, granted).values()];
    if (!results.every((result) => result !== undefined)) return;
    for (const id of call.codesByPacketId.keys()) this.#subscribing.delete(id);
    this.#effects.subscribed(call.packetId, results.flat());
  }

  #failProtocol(): void {
    this.#fail('protocol', 'the answer is not valid MQTT: check the port, and whether it needs TLS');
  }

  #fail(...failure: Parameters<ClientEffects<Token>['failed']>): void {
    if (this.#state === 'ended') return;
    this.#state = 'ended';
    this.#effects.failed(...failure);
  }
}

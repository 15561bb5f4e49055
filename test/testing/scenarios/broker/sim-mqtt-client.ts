import {
  generate,
  type IConnackPacket,
  type IConnectPacket,
  type IDisconnectPacket,
  type IPublishPacket,
  type Packet,
  parser,
  type QoS,
} from 'mqtt-packet';
import type { Connection } from '../../../../src/io/transport/connections.ts';
import type { SimCluster } from '../../../../src/testing/sim-cluster.ts';

/** How a simulated client connects. It has a persistent session, unless `clean` is true. */
export interface SimClientOptions extends Partial<IConnectPacket> {
  readonly clientId: string;
  /** Filters to which the client subscribes at QoS 2 whenever the broker has no session for it. */
  readonly filters?: readonly string[];
  /** Creates a new will for each connection. */
  readonly createWill?: () => NonNullable<IConnectPacket['will']>;
  /** Called after each successful CONNACK. */
  readonly onAdmitted?: (client: SimMqttClient) => void;
  /** Called for each message that is added to `messages`. */
  readonly onMessage?: (packet: IPublishPacket) => void;
}

/**
 * An MQTT client for simulations, of version 5 by default. It maintains the client's side of the session as the
 * standard requires. Its packets are encoded and parsed by an independent library.
 */
export class SimMqttClient {
  readonly clientId: string;
  /** The messages delivered to the application. Duplicates at QoS 2 are filtered out. */
  readonly messages: IPublishPacket[] = [];
  /** The payloads that the broker has accepted. */
  readonly acknowledged: Set<string> = new Set();
  /** Number of connections for which the broker had no session. */
  newSessionCount = 0;
  /** The node of the current or last connection. */
  node = '';
  /** `away` means disconnected. The client counts as `connected` only once its initial subscription is acknowledged. */
  state: 'away' | 'connecting' | 'connected' = 'away';
  lastDisconnect: IDisconnectPacket | undefined;
  /** If false, the client receives messages without acknowledging them. */
  acknowledges = true;
  readonly #cluster: SimCluster;
  readonly #options: SimClientOptions;
  readonly #version: { readonly protocolVersion: 3 | 4 | 5 };
  /** The PUBLISH or PUBREL packet of each incomplete outgoing exchange, by packet id. */
  readonly #outgoing = new Map<number, Packet>();
  /** Ids of the received QoS 2 messages that wait for their PUBREL. */
  readonly #incoming = new Set<number>();
  #connection: Connection | undefined;
  #hasConnack = false;
  #isSubscribed = false;
  /** Incremented by `connect` and `drop`, so that the result of an outdated dial is ignored. */
  #attempt = 0;
  #lastId = 0;

  constructor(cluster: SimCluster, options: SimClientOptions) {
    this.#cluster = cluster;
    this.#options = options;
    this.#version = { protocolVersion: options.protocolVersion ?? 5 };
    this.clientId = options.clientId;
  }

  get payloads(): string[] {
    return this.messages.map(({ payload }) => payload.toString());
  }

  /** Number of outgoing messages whose exchange is not complete. */
  get openCount(): number {
    return this.#outgoing.size;
  }

  /**
   * Connects to a node. An earlier connection stays open and silent, like that of a device that has changed its
   * network.
   */
  connect(node: string): void {
    const attempt = (this.#attempt += 1);
    this.#connection = undefined;
    this.node = node;
    this.state = 'connecting';
    this.#cluster.network
      .machine('clients')
      .connections.dial({ host: node, port: 1883 }, { timeoutMs: 500 })
      .then(
        (connection) => (attempt === this.#attempt ? this.#sendConnect(connection) : connection.destroy()),
        () => attempt === this.#attempt && this.drop(),
      );
  }

  /** Breaks the connection. */
  drop(): void {
    const connection = this.#connection;
    this.#attempt += 1;
    this.#connection = undefined;
    this.state = 'away';
    connection?.destroy();
  }

  publish(topic: string, payload: string, qos: QoS, more: Partial<IPublishPacket> = {}): void {
    // Stay below the packet id that `subscribe` uses.
    this.#lastId = (this.#lastId % 60_000) + 1;
    const packet = {
      cmd: 'publish',
      topic,
      payload,
      qos,
      dup: false,
      retain: false,
      messageId: this.#lastId,
      ...more,
    } as const;
    // Unacknowledged messages are resent after the CONNACK, and a new one must not overtake them (MQTT 5, 4.6).
    const mustWait = qos > 0 && !this.#hasConnack && this.#outgoing.size > 0;
    if (qos > 0) this.#outgoing.set(packet.messageId, packet);
    if (!mustWait) this.#send(packet);
  }

  subscribe(filters: readonly string[], qos: QoS): void {
    this.#send({ cmd: 'subscribe', messageId: 65_000, subscriptions: filters.map((topic) => ({ topic, qos })) });
  }

  #sendConnect(connection: Connection): void {
    const { clean = false, properties, createWill } = this.#options;
    const reader = parser({ ...this.#version });
    reader.on('packet', (packet) => this.#connection === connection && this.#onPacket(packet));
    connection.listen({
      // The parser accepts any `Uint8Array` and retains it, so it gets a copy.
      onBytes: (bytes) => reader.parse(new Uint8Array(bytes) as Parameters<typeof reader.parse>[0]),
      onDrain: () => undefined,
      onClosed: () => this.#connection === connection && this.drop(),
    });
    this.#connection = connection;
    this.#hasConnack = false;
    this.#send({
      cmd: 'connect',
      ...this.#version,
      ...this.#options,
      ...(createWill && { will: createWill() }),
      clean,
      properties: { sessionExpiryInterval: clean ? 0 : 86_400, ...properties },
    });
  }

  #onPacket(packet: Packet): void {
    const { messageId = 0 } = packet;
    if (packet.cmd === 'connack') this.#onConnack(packet);
    else if (packet.cmd === 'publish') this.#onPublish(packet, messageId);
    else if (packet.cmd === 'puback' || packet.cmd === 'pubrec') {
      // Reason codes from 0x80 on are failures.
      this.#onReceipt(messageId, (packet.reasonCode ?? 0) < 0x80);
    } else if (packet.cmd === 'pubcomp') this.#outgoing.delete(messageId);
    else if (packet.cmd === 'disconnect') this.lastDisconnect = packet;
    else if (packet.cmd === 'pubrel') {
      this.#incoming.delete(messageId);
      this.#send({ cmd: 'pubcomp', messageId });
    } else if (packet.cmd === 'suback') {
      this.#isSubscribed = true;
      this.state = 'connected';
    }
  }

  #onConnack({ reasonCode, returnCode, sessionPresent }: IConnackPacket): void {
    const { filters = [] } = this.#options;
    if ((reasonCode ?? returnCode) !== 0) return;
    this.#hasConnack = true;
    if (!sessionPresent) {
      this.newSessionCount += 1;
      this.#isSubscribed = filters.length === 0;
      this.#outgoing.clear();
      this.#incoming.clear();
    }
    for (const packet of this.#outgoing.values()) {
      this.#send(packet.cmd === 'publish' ? { ...packet, dup: true } : packet);
    }
    this.#options.onAdmitted?.(this);
    if (this.#isSubscribed || filters.length === 0) this.state = 'connected';
    else this.subscribe(filters, 2);
  }

  #onPublish(packet: IPublishPacket, messageId: number): void {
    const isNew = packet.qos < 2 || !this.#incoming.has(messageId);
    if (isNew) this.messages.push(packet);
    if (packet.qos === 2) this.#incoming.add(messageId);
    if (packet.qos > 0 && this.acknowledges) this.#send({ cmd: packet.qos === 1 ? 'puback' : 'pubrec', messageId });
    if (isNew) this.#options.onMessage?.(packet);
  }

  #onReceipt(messageId: number, isAccepted: boolean): void {
    const sent = this.#outgoing.get(messageId);
    if (sent?.cmd !== 'publish') return;
    if (isAccepted) this.acknowledged.add(sent.payload.toString());
    if (sent.qos === 1 || !isAccepted) this.#outgoing.delete(messageId);
    else {
      this.#outgoing.set(messageId, { cmd: 'pubrel', messageId });
      this.#send({ cmd: 'pubrel', messageId });
    }
  }

  #send(packet: Packet): void {
    this.#connection?.write(generate(packet, this.#version));
  }
}

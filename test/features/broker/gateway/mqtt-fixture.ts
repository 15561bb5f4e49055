import { generate, type IConnectPacket, type IPublishPacket, type Packet, parser } from 'mqtt-packet';
import { MemoryNetwork } from '../../../../src/io/transport/memory-network.ts';
import { type LogFields, silentLogger } from '../../../../src/base/logger.ts';
import type { MqttOptions } from '../../../../src/features/broker/gateway/mqtt-options.ts';
import { GatewayPreset } from '../../../../src/features/broker/gateway/gateway-preset.ts';
import type { Connection } from '../../../../src/io/transport/connections.ts';
import type {
  DisconnectReason,
  DeviceClient,
  MessageOutcome,
  SubscribeOutcome,
  TransportMessage,
} from '../../../../src/features/devices/api/device.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

/** An MQTT listener on a simulated network, and an owner of its clients that records all calls. */
export class MqttFixture {
  readonly simulator: Simulator;
  readonly network: MemoryNetwork;
  readonly server: GatewayPreset;
  readonly warnings: LogFields[] = [];
  readonly owner: RecordingOwner = new RecordingOwner();

  constructor(options: Partial<MqttOptions> = {}, seed = 1) {
    this.simulator = new Simulator({ seed });
    this.network = new MemoryNetwork({ clock: this.simulator, lingerMs: 300 });
    this.server = new GatewayPreset(
      {
        connections: this.network.host('127.0.0.1').connections,
        clock: this.simulator,
        random: this.simulator.random,
        logger: {
          ...silentLogger,
          warn: (text: string, fields?: LogFields) => void this.warnings.push({ text, ...fields }),
        },
      },
      { listen: { host: '127.0.0.1', port: 1883 }, ...options },
    );
  }

  async start(): Promise<this> {
    await this.simulator.settle(
      this.server.start((client) => this.owner.take(client)),
      1000,
    );
    return this;
  }

  /** Opens a connection that has said nothing yet. */
  async dial(version: 4 | 5 = 5, from = '10.0.0.9'): Promise<RawClient> {
    const { connections } = this.network.host(from);
    const dial = connections.dial({ host: '127.0.0.1', port: 1883 }, { timeoutMs: 1000 });
    return new RawClient(this.simulator, await this.simulator.settle(dial, 2000), version);
  }

  /** Opens a connection and is let in; the CONNACK is its first packet. */
  async connect(packet: Partial<IConnectPacket> & { readonly clientId: string }): Promise<RawClient> {
    const version = packet.protocolVersion === 4 ? 4 : 5;
    const client = await this.dial(version);
    client.send(connectPacket({ protocolVersion: version, ...packet }));
    await client.turn();
    return client;
  }
}

/** A CONNECT with default values. */
export function connectPacket(packet: Partial<IConnectPacket>): IConnectPacket {
  return { cmd: 'connect', protocolId: 'MQTT', clientId: 'c1', clean: true, keepalive: 60, ...packet };
}

/** An MQTT client made of bytes. */
export class RawClient {
  readonly packets: Packet[] = [];
  readonly #simulator: Simulator;
  readonly #connection: Connection;
  readonly #version: 4 | 5;
  /** Gets all bytes before they are read. They are valid only during the call. */
  onBytes: (bytes: Uint8Array) => void = () => undefined;
  /** Told of each message, before it is kept. */
  onPublish: (packet: IPublishPacket) => void = () => undefined;
  #closed: string | undefined;

  constructor(simulator: Simulator, connection: Connection, version: 4 | 5) {
    this.#simulator = simulator;
    this.#connection = connection;
    this.#version = version;
    const reader = parser({ protocolVersion: version });
    reader.on('packet', (packet) => {
      if (packet.cmd === 'publish') this.onPublish(packet);
      this.packets.push(packet);
    });
    // A client that lied about its version cannot read its answers; what it sent is what a test is about.
    reader.on('error', () => undefined);
    connection.listen({
      onBytes: (bytes) => {
        this.onBytes(bytes);
        reader.parse(Buffer.from(bytes));
      },
      onDrain: () => undefined,
      onClosed: (reason) => {
        this.#closed = reason;
      },
    });
  }

  get closed(): boolean {
    return this.#closed !== undefined;
  }

  get connection(): Connection {
    return this.#connection;
  }

  /** The packets that came since the last call, in short form. */
  take(): string[] {
    return this.packets.splice(0).map((packet) => packetToText(packet));
  }

  send(packet: Packet): void {
    this.#connection.write(generate(packet, { protocolVersion: this.#version }));
  }

  bytes(bytes: Uint8Array): void {
    this.#connection.write(bytes);
  }

  /** Lets everything that is on its way arrive. */
  async turn(ms = 10): Promise<void> {
    await this.#simulator.runAsync(ms);
  }

  async say(packet: Packet): Promise<string[]> {
    this.send(packet);
    await this.turn();
    return this.take();
  }
}

/** Accepts every client, and gives the answer that the test has set. */
export class RecordingOwner {
  readonly clients: DeviceClient[] = [];
  readonly log: string[] = [];
  readonly messages: TransportMessage[] = [];
  outcome: (message: TransportMessage) => MessageOutcome | Promise<MessageOutcome> = () => 'taken';
  filter: (filter: string) => SubscribeOutcome = () => 'granted';

  take(client: DeviceClient): void {
    this.clients.push(client);
    this.log.push(`${client.clientId} in`);
    client.listen({
      onMessage: (message) => {
        this.messages.push({ ...message, payload: Uint8Array.from(message.payload) });
        this.log.push(`${client.clientId} says ${message.topic}`);
        return this.outcome(message);
      },
      onSubscribe: (filter) => this.filter(filter),
      onUnsubscribe: (filter) => this.log.push(`${client.clientId} drops ${filter}`),
      onClosed: (end: DisconnectReason) => this.log.push(`${client.clientId} ${end}`),
    });
  }

  takeLog(): string[] {
    return this.log.splice(0);
  }
}

function packetToText(packet: Packet): string {
  if (packet.cmd === 'connack' || packet.cmd === 'disconnect') {
    const returnCode = packet.cmd === 'connack' ? packet.returnCode : undefined;
    const code = packet.reasonCode ?? returnCode ?? 0;
    return `${packet.cmd} 0x${code.toString(16)}`;
  }
  if (packet.cmd === 'suback') return `suback ${packet.granted.map(Number).join(',')}`;
  // MQTT 3.1.1 has no codes here, and the parser then no list.
  if (packet.cmd === 'unsuback') return 'granted' in packet ? `unsuback ${packet.granted.join(',')}` : 'unsuback';
  if (packet.cmd === 'puback' || packet.cmd === 'pubrec' || packet.cmd === 'pubcomp') {
    return `${packet.cmd} ${packet.messageId} 0x${(packet.reasonCode ?? 0).toString(16)}`;
  }
  if (packet.cmd === 'publish') return `publish ${packet.topic} q${packet.qos} ${packet.payload.toString()}`;
  return packet.cmd;
}

/** A promise and its outcome apart. */
export function deferred<T>(): { readonly promise: Promise<T>; readonly resolve: (value: T) => void } {
  let resolve: (value: T) => void = () => undefined;
  const promise = new Promise<T>((settle) => {
    resolve = settle;
  });
  return { promise, resolve };
}

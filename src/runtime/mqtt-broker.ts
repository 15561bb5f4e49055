import { type Address, addressToText, isLoopbackHost } from '../core/address.js';
import { ClusterError } from '../core/errors.js';
import type { Unlisten } from '../core/listeners.js';
import type { BrokerAuthenticate, BrokerAuthMethod } from '../broker/access.js';
import type { Broker } from '../broker/broker.js';
import { type BrokerCounters, createBrokerCounters } from '../broker/broker-counters.js';
import { type BrokerLimits, resolveBrokerLimits } from '../broker/broker-options.js';
import type { MqttServer } from '../network/mqtt/mqtt-server.js';
import type { ClusterNode } from './cluster-node.js';
import { CounterMetrics } from './counter-metrics.js';
import { toMqttAddress } from './mqtt-gateway.js';
import { checkMqttBrokerOptions } from './options/option-kinds.js';
import { checkRunning } from './running-node.js';

/** How a node runs an MQTT broker. */
export interface MqttBrokerOptions extends BrokerLimits {
  /** `host:port` to listen on. Port 0 takes any free port. @defaultValue 127.0.0.1:1883 */
  readonly listen?: string;
  /**
   * Decides which clients may connect and what each of them may do. Without this hook every client may do everything, so the broker then accepts only
   * loopback addresses, unless `insecure` is true.
   */
  readonly authenticate?: BrokerAuthenticate;
  /** Methods of enhanced authentication for MQTT 5 clients, by name, such as `SCRAM-SHA-256`. @defaultValue none */
  readonly authMethods?: Readonly<Record<string, BrokerAuthMethod>>;
  /** Allows a broker without `authenticate` on addresses that other machines can reach. @defaultValue false */
  readonly insecure?: boolean;
  /** Open connections of the broker. Further ones are closed at once. @defaultValue 100000 */
  readonly clientsMax?: number;
  /** Connections in their CONNECT phase; four times as many can wait. @defaultValue 4096 */
  readonly connectingMax?: number;
  /** Longest time for CONNECT and authentication, in milliseconds. @defaultValue 10000 */
  readonly connectTimeoutMs?: number;
  /** Largest accepted packet, in bytes. @defaultValue 1048576 */
  readonly packetBytesMax?: number;
  /** Largest accepted CONNECT packet, in bytes: the memory that a client can use before authentication. @defaultValue 65536 */
  readonly connectBytesMax?: number;
  /** Bytes that can wait to be sent to a client. Above it, its QoS 0 messages are dropped and the others wait. @defaultValue 1048576 */
  readonly bufferedBytesMax?: number;
}

/** The MQTT broker of one node. */
export interface MqttBroker {
  /** `host:port` that clients connect to. */
  readonly address: string;
  /** Starts to listen. Rejects with `address-in-use`. */
  start(): Promise<void>;
  /** Disconnects every client and stops listening. Idempotent. When the node stops, it stops its broker first. */
  stop(): Promise<void>;
  /** The counters of the broker as they are now. */
  stats(): Readonly<BrokerCounters>;
}

/**
 * Runs an MQTT broker on a running node. The topic `a/b` of its clients is `/mqtt/a/b` on the bus. Throws `invalid-options`, `insecure-address`,
 * `not-started` or `stopped`.
 *
 * @example
 * const broker = createMqttBroker(node, { listen: '127.0.0.1:1883' });
 * await broker.start();
 * node.bus.subscribe('/mqtt/room/*', ({ topic, value }) => console.log(topic, value));
 */
export function createMqttBroker(node: ClusterNode, options: MqttBrokerOptions = {}): MqttBroker {
  checkRunning(node);
  checkMqttBrokerOptions(options);
  return new BrokerOnNode(node, options);
}

class BrokerOnNode implements MqttBroker {
  readonly #node: ClusterNode;
  readonly #options: MqttBrokerOptions;
  readonly #listen: Address;
  #open: OpenBroker | undefined;
  #starting: Promise<void> | undefined;
  #stopping: Promise<void> | undefined;
  #forget: Unlisten | undefined;

  constructor(node: ClusterNode, options: MqttBrokerOptions) {
    this.#node = node;
    this.#options = options;
    this.#listen = toMqttAddress(options.listen ?? '127.0.0.1:1883');
    checkReach(this.#listen, options);
    resolveBrokerLimits(limitsOf(options));
  }

  get address(): string {
    return addressToText(this.#open?.server.local ?? this.#listen);
  }

  start(): Promise<void> {
    this.#starting ??= this.#start();
    return this.#starting;
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  stats(): Readonly<BrokerCounters> {
    return { ...(this.#open?.broker.counters ?? createBrokerCounters()) };
  }

  async #start(): Promise<void> {
    checkRunning(this.#node);
    // Placement first, so that the node stops it after the broker.
    await this.#node.parts.placement();
    checkRunning(this.#node);
    this.#forget = this.#node.parts.onStop('mqtt broker', () => this.stop());
    try {
      await this.#node.startup.whenReady();
      this.#open = await openBroker(this.#node, this.#options, this.#listen);
      // It may have been stopped while it was loading.
      if (this.#stopping === undefined) await this.#open.start();
    } catch (error) {
      this.#forget();
      await this.#open?.stop();
      throw error;
    }
  }

  async #stop(): Promise<void> {
    // If the start failed, its caller has got the error.
    await Promise.allSettled([this.#starting]);
    this.#forget?.();
    await this.#open?.stop();
  }
}

interface OpenBroker {
  readonly broker: Broker;
  readonly server: MqttServer;
  start(): Promise<void>;
  stop(): Promise<void>;
}

/** Only nodes with a broker load its modules. */
async function openBroker(node: ClusterNode, options: MqttBrokerOptions, listen: Address): Promise<OpenBroker> {
  const [{ Broker: OwnBroker }, { MqttServer: Server }, { serveBroker }] = await Promise.all([
    import('../broker/broker.js'),
    import('../network/mqtt/mqtt-server.js'),
    import('./broker/broker-service.js'),
  ]);
  const { clock, random, logger, deviceConnections: connections } = node.parts;
  const limits = resolveBrokerLimits(limitsOf(options));
  const { packetBytesMax = 1_048_576, bufferedBytesMax = 1_048_576, connectBytesMax = 65_536 } = options;
  const { clientsMax = 100_000, connectingMax = 4096, connectTimeoutMs = 10_000 } = options;
  let isAlone = node.members().length <= 1;
  const members = node.members$.subscribe(() => {
    isAlone = node.members().length <= 1;
  });
  const broker = new OwnBroker({
    bus: node.bus,
    placement: await node.parts.placement(),
    links: node.parts.links(),
    clock,
    random: random.fork('broker'),
    logger,
    limits,
    packetBytesMax,
    authenticate: options.authenticate,
    authMethods: options.authMethods,
    isAlone: () => isAlone,
  });
  const server = new Server(
    { connections, clock, random: random.fork('mqtt'), logger },
    // The address was checked with the options of the broker.
    {
      listen,
      insecure: true,
      clientsMax,
      connectingMax,
      connectTimeoutMs,
      packetBytesMax,
      bufferedBytesMax,
      connectBytesMax,
    },
  );
  const metrics = showBroker(node, broker, server);
  const service = serveBroker(node, broker);
  return {
    broker,
    server,
    start: async () => {
      await broker.whenReady();
      await server.servePackets(broker);
      service.advertise(addressToText(server.local));
    },
    stop: async () => {
      await broker.stop();
      service.stop();
      await server.stop();
      members.unsubscribe();
      metrics.stop();
    },
  };
}

function showBroker({ parts }: ClusterNode, broker: Broker, server: MqttServer): CounterMetrics {
  const labels = { transport: 'mqtt', address: addressToText(server.local) };
  return new CounterMetrics(parts, () => {
    const { clients, sessions, subscriptions, retained, retainedBytes, sessionsAway, ...events } = broker.counters;
    const { connections, clients: admitted, ...networkEvents } = server.counters;
    return [
      { name: 'scalebus_mqtt_events_total', help: 'What the MQTT broker did, by event', labels: {}, events },
      { name: 'scalebus_mqtt_clients', help: 'Connected clients of the MQTT broker', labels: {}, value: clients },
      { name: 'scalebus_mqtt_sessions', help: 'Sessions, also without a client', labels: {}, value: sessions },
      { name: 'scalebus_mqtt_subscriptions', help: 'Subscriptions of clients', labels: {}, value: subscriptions },
      { name: 'scalebus_mqtt_retained', help: 'Retained messages', labels: {}, value: retained },
      { name: 'scalebus_mqtt_retained_bytes', help: 'Bytes of retained messages', labels: {}, value: retainedBytes },
      { name: 'scalebus_mqtt_sessions_away', help: 'Sessions without a client', labels: {}, value: sessionsAway },
      { name: 'scalebus_network_events_total', help: 'What a listener did, by event', labels, events: networkEvents },
      { name: 'scalebus_network_connections', help: 'Open connections of devices', labels, value: connections },
      { name: 'scalebus_network_clients', help: 'Clients that are connected', labels, value: admitted },
    ];
  });
}

function checkReach(listen: Address, { authenticate, insecure = false }: MqttBrokerOptions): void {
  if (authenticate !== undefined || insecure || isLoopbackHost(listen.host)) return;
  const why = `option listen is ${addressToText(listen)}, which other machines can reach, and every client could do everything; give authenticate, or insecure: true`;
  throw new ClusterError('insecure-address', why);
}

function limitsOf(options: MqttBrokerOptions): BrokerLimits {
  const {
    listen: _listen,
    authenticate: _authenticate,
    authMethods: _authMethods,
    insecure: _insecure,
    clientsMax: _clientsMax,
    connectingMax: _connectingMax,
    connectTimeoutMs: _connectTimeoutMs,
    packetBytesMax: _packetBytesMax,
    connectBytesMax: _connectBytesMax,
    bufferedBytesMax: _bufferedBytesMax,
    ...limits
  } = options;
  return limits;
}

import { must } from '../../../../src/base/assert.ts';
import { after } from '../../../../src/base/clock.ts';
import { ClusterError, readField } from '../../../../src/base/errors.ts';
import { bytesToText, textToBytes } from '../../../../src/base/text.ts';
import { DeviceGateway } from '../../../../src/features/devices/gateway/device-gateway.ts';
import { JsonProtocol } from '../../../../src/features/devices/gateway/json-protocol.ts';
import { requestHandlersOf } from '../../../../src/features/devices/session/request-handlers.ts';
import { SessionTable } from '../../../../src/features/devices/session/session-table.ts';
import type { ClusterNode } from '../../../../src/node/cluster-node.ts';
import { productsOf } from '../../../../src/features/devices/api/node-products.ts';
import { loadDevices } from '../../../../src/features/devices/api/directory.ts';
import type { NodeOptions } from '../../../../src/node/options/node-options.ts';
import type {
  DisconnectReason,
  DeviceClient,
  DeviceClientHandlers,
  DeviceProtocol,
  NetworkComponent,
  TransportMessage,
} from '../../../../src/features/devices/api/device.ts';
import { nodeSinksOf } from '../../../../src/state/sinks/api/node-sinks-of.ts';
import type { SimCluster } from '../../../../src/testing/sim-cluster.ts';

/** Creates a JSON protocol that takes the time of a report from its property `ts`. */
export function createTimedProtocol(): DeviceProtocol {
  const json = new JsonProtocol();
  return {
    name: json.name,
    findCommandTarget: (filter) => json.findCommandTarget(filter),
    encode: (device, command) => json.encode(device, command),
    decode: (message, client) => {
      const decoded = json.decode(message, client);
      if (!('properties' in decoded)) return decoded;
      const { ts, ...properties } = decoded.properties;
      return typeof ts === 'number' ? { ...decoded, properties, timeMs: ts } : decoded;
    },
  };
}

/**
 * Simulated devices for tests, with a real gateway on each simulated node. A gateway is the part of a node that turns
 * device messages into events and delivers commands. The devices call it directly, without a network or MQTT.
 */
export class SimFleet {
  readonly cluster: SimCluster;
  /** The input of each command that reached a device. */
  readonly received: unknown[] = [];
  readonly #protocol: DeviceProtocol;
  readonly #acceptorsByNode = new Map<string, (client: DeviceClient) => void>();

  constructor(cluster: SimCluster, protocol: DeviceProtocol = new JsonProtocol()) {
    this.cluster = cluster;
    this.#protocol = protocol;
  }

  /** Starts a node with a gateway. */
  async start(name: string, options: NodeOptions = {}): Promise<void> {
    await this.open(await this.cluster.start(name, options));
  }

  /**
   * Starts a gateway on a running node. Repeats the steps of `createGateway`, which loads its modules in real time and
   * so cannot run in a simulation. `isShared` is for a gateway that gets its clients from the node's MQTT broker.
   */
  async open(node: ClusterNode, isShared = false): Promise<void> {
    const devices = await loadDevices(node);
    await nodeSinksOf(node).prepareForClients();
    const { clock, random, logger } = node.parts;
    const component: NetworkComponent = {
      kind: 'simulated',
      isShared,
      local: { host: node.name, port: 1 },
      start: async (accept) => void this.#acceptorsByNode.set(node.name, accept),
      stop: () => Promise.resolve(),
    };
    const gateway = new DeviceGateway({
      bus: node.bus,
      durablePublisher: nodeSinksOf(node),
      clock,
      random,
      logger,
      host: devices.host,
      ...requestHandlersOf(node, devices),
      products: productsOf(node),
      component,
      protocol: this.#protocol,
      sessions: new SessionTable(),
    });
    node.parts.onStop('gateway', () => gateway.stop());
    await gateway.start();
  }

  /** Connects the device `name` (`product/id`) to a node, without subscribing or sending anything. */
  connect(node: string, name: string): SimDevice {
    const device = new SimDevice(this, this.cluster.node(node), name);
    this.accept(node, device);
    return device;
  }

  /** Passes a client to the gateway of a node. */
  accept(node: string, client: DeviceClient): void {
    must(this.#acceptorsByNode.get(node), `a gateway on ${node}`)(client);
  }
}

/**
 * One connection of a device. It replies to a command with the command's input, except for the commands `refuse`,
 * `ignore` and `hang-up`.
 */
export class SimDevice implements DeviceClient {
  readonly clientId: string;
  readonly remote = '10.0.0.1:1';
  readonly user = undefined;
  readonly node: ClusterNode;
  /** Why the connection was closed, or `undefined` while it is open. */
  end: DisconnectReason | undefined;
  readonly #fleet: SimFleet;
  #handlers: DeviceClientHandlers | undefined;
  #isSubscribed = false;

  constructor(fleet: SimFleet, node: ClusterNode, name: string) {
    this.#fleet = fleet;
    this.node = node;
    this.clientId = name;
  }

  allows(): boolean {
    return true;
  }

  listen(handlers: DeviceClientHandlers): void {
    this.#handlers = handlers;
  }

  subscribe(): this {
    this.#isSubscribed = true;
    this.#handlers?.onSubscribe(`${this.clientId}/command/+`);
    return this;
  }

  /** Sends `value` as JSON at QoS 0, on the topic `product/id/<kind>`. */
  publish(kind: string, value: unknown): this {
    const payload = textToBytes(JSON.stringify(value));
    if (this.end === undefined) {
      void this.#handlers?.onMessage({ topic: `${this.clientId}/${kind}`, payload, qos: 0, headers: {} });
    }
    return this;
  }

  /** Sends a report at QoS 1. Returns true if it was acknowledged. */
  async report(value: unknown): Promise<boolean> {
    const message = { topic: `${this.clientId}/report`, payload: textToBytes(JSON.stringify(value)), headers: {} };
    const outcome = this.end === undefined ? await this.#handlers?.onMessage({ ...message, qos: 1 }) : undefined;
    return outcome === 'taken' || outcome === 'no-subscribers';
  }

  async send({ topic, payload }: TransportMessage): Promise<void> {
    if (!this.#isSubscribed) throw new ClusterError('unavailable', 'the device has not subscribed');
    const command: unknown = JSON.parse(bytesToText(payload));
    const input = readField(command, 'input');
    const { clock } = this.node.parts;
    this.#fleet.received.push(input);
    clock.setTimer(after(clock.now(), 20), () => {
      if (topic.endsWith('/hang-up')) this.close('lost');
      if (topic.endsWith('/ignore')) return;
      this.publish('reply', { id: readField(command, 'id'), [topic.endsWith('/refuse') ? 'error' : 'output']: input });
    });
  }

  close(end: DisconnectReason): void {
    if (this.end !== undefined) return;
    this.end = end;
    this.#handlers?.onClosed(end);
  }
}

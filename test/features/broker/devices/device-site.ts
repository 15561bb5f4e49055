import { readField } from '../../../../src/base/errors.ts';
import { type LogFields, silentLogger } from '../../../../src/base/logger.ts';
import { createBrokerDevices } from '../../../../src/features/broker/devices/broker-devices.ts';
import { SimBrokers } from '../../../testing/scenarios/broker/sim-brokers.ts';
import { type SimClientOptions, SimMqttClient } from '../../../testing/scenarios/broker/sim-mqtt-client.ts';
import type { DeviceProtocol } from '../../../../src/features/devices/api/device.ts';
import { productsOf } from '../../../../src/features/devices/api/node-products.ts';
import type { Checked, ProductPolicy } from '../../../../src/features/devices/api/product.ts';
import { SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';
import type { SimCluster } from '../../../../src/testing/sim-cluster.ts';

/** Simulated nodes whose brokers have a device gateway. */
export class DeviceSite {
  readonly brokers: SimBrokers;
  readonly cluster: SimCluster;
  readonly fleet: SimFleet;
  /** The warnings of all nodes, with their fields as JSON. */
  readonly warnings: string[] = [];
  #count = 0;

  constructor(names: readonly string[], protocol?: DeviceProtocol) {
    const warn = (text: string, fields?: LogFields): void =>
      void this.warnings.push(`${text} ${JSON.stringify(fields)}`);
    this.brokers = new SimBrokers(1, names, {}, { logger: { ...silentLogger, warn } });
    this.cluster = this.brokers.cluster;
    this.fleet = new SimFleet(this.cluster, protocol);
    this.brokers.openDevices = async (node) => {
      await this.fleet.open(node, true);
      return createBrokerDevices((client) => this.fleet.accept(node.name, client), protocol, node.parts.logger);
    };
  }

  async start(): Promise<this> {
    await this.brokers.startAll();
    await this.cluster.pass(7000);
    return this;
  }

  addProduct(name: string, policy: ProductPolicy = {}): void {
    for (const node of this.cluster.running) {
      productsOf(this.cluster.node(node)).add({
        model: { name, ...policy },
        checkReport: pass,
        checkEvent: (_event, data) => pass(data),
        checkRequest: (_event, data) => pass(data),
        checkCommand: (command, input) => ({ ...pass(input), isRefused: command === 'wrong' }),
      });
    }
  }

  /** A client with a clean session that has subscribed. */
  async connect(
    node: string,
    filters: readonly string[] = [],
    more: Partial<SimClientOptions> = {},
  ): Promise<SimMqttClient> {
    this.#count += 1;
    const client = new SimMqttClient(this.cluster, { clientId: `c${this.#count}`, clean: true, filters, ...more });
    client.connect(node);
    await this.cluster.until(() => client.state === 'connected');
    await this.cluster.pass(100);
    return client;
  }

  /** Publishes at QoS 1. Says whether the broker has accepted the message. */
  async say(client: SimMqttClient, topic: string, value: unknown): Promise<boolean> {
    const payload = typeof value === 'string' ? value : JSON.stringify(value);
    client.acknowledged.delete(payload);
    client.publish(topic, payload, 1);
    await this.cluster.until(() => client.openCount === 0);
    await this.cluster.pass(100);
    return client.acknowledged.has(payload);
  }
}

/** The id of the last command that a client has got. */
export function lastCommandId({ payloads }: SimMqttClient): unknown {
  return readField(JSON.parse(payloads.at(-1) ?? '{}'), 'id');
}

function pass<T>(value: T): Checked<T> {
  return { value, why: undefined, isRefused: false };
}

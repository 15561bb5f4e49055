import { every } from '../../../src/base/time/every.ts';
import { readField } from '../../../src/base/errors.ts';
import { must } from '../../../src/base/assert.ts';
import { nodeRunners, startRunner } from '../../../src/features/rules/cluster/node-runners.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { SimFleet } from '../../testing/scenarios/devices/sim-fleet.ts';
import { yamlToRules } from '../../testing/scenarios/rules/sim-rules.ts';
import { withReplication } from '../../../src/testing/sim-cluster.ts';
import { BusyMachine } from './busy-machine.ts';
import { names } from './survivors.ts';

const deviceCount = 24;
const reportMs = 2000;
const rule = `
name: hot
from: /device/boiler/{device}/message/property/report
each: device
alarm: { raise: value.properties.temperature > 90 }`;

/** Three busy machines with brokers, a rule and the usual numbers of slots, and devices that report every two seconds. */
export class StarvedPlant {
  readonly brokers: SimBrokers;
  readonly devices: SimMqttClient[] = [];
  /** The longest time for which a report has waited for its acknowledgement. A test may reset it. */
  slowestMs = 0;
  readonly #machines: ReadonlyMap<string, BusyMachine>;
  readonly #sentAtMs = new Map<string, number>();
  #sentCount = 0;

  constructor(seed: number, options: NodeOptions = {}) {
    this.brokers = new SimBrokers(seed, names, { slots: 256 }, { ...withReplication(names), ...options });
    const { cluster } = this.brokers;
    this.#machines = new Map(names.map((name) => [name, new BusyMachine(cluster, name)]));
    cluster.deviceSlots = 1024;
    this.brokers.openDevices = async (node) => {
      const fleet = new SimFleet(cluster);
      await fleet.open(node, true);
      return {
        accept: (client) => fleet.accept(node.name, client),
        findCommandFilter: () => undefined,
        reportUnreceived: () => undefined,
      };
    };
  }

  machine(name: string): BusyMachine {
    return must(this.#machines.get(name), 'a machine');
  }

  async start(): Promise<void> {
    const { cluster } = this.brokers;
    await this.brokers.startAll();
    const starts = names.map(async (name) => {
      const node = cluster.node(name);
      const ruleCluster = await nodeRunners(node).host.cluster();
      await startRunner(node, yamlToRules(rule, node.parts.clock), {}, { cluster: async () => ruleCluster });
    });
    await cluster.settle(Promise.all(starts));
  }

  /** Defines the stream `reports` with its leader, and spreads the devices over `deviceNodes`. */
  async report(leader: string, deviceNodes: readonly string[]): Promise<void> {
    const { cluster } = this.brokers;
    await cluster.settle(cluster.node(leader).streams.define('reports', { topics: ['/device/*/*/message/**'] }));
    await cluster.pass(8000);
    for (let index = 0; index < deviceCount; index += 1) {
      const device = new SimMqttClient(cluster, { clientId: `b${index}`, protocolVersion: 4 });
      this.devices.push(device);
      device.connect(must(deviceNodes[index % deviceNodes.length], 'a node'));
      await cluster.until(() => device.state === 'connected');
      every(cluster.simulator, reportMs, () => this.#send(device, index % 5 === 0 ? 2 : 1));
      await cluster.pass(80);
    }
    every(cluster.simulator, 50, () => this.#measureWaits());
    await cluster.pass(2 * reportMs);
  }

  /** The acknowledged reports that the stream does not have. */
  async findLost(): Promise<readonly string[]> {
    const { cluster } = this.brokers;
    const missing = new Set(this.devices.flatMap(({ acknowledged }) => [...acknowledged]));
    const read = async (): Promise<void> => {
      const stream = await cluster.node('a').streams.open('reports');
      for await (const { value } of stream.read({ untilNow: true, onGap: () => undefined })) {
        missing.delete(JSON.stringify(readField(value, 'properties')));
      }
    };
    await cluster.settle(read());
    return [...missing];
  }

  #send(device: SimMqttClient, qos: 1 | 2): void {
    if (device.state !== 'connected') return;
    const payload = JSON.stringify({ temperature: 50, n: (this.#sentCount += 1) });
    this.#sentAtMs.set(payload, this.brokers.cluster.simulator.now());
    device.publish(`boiler/${device.clientId}/report`, payload, qos);
  }

  #measureWaits(): void {
    for (const [payload, sentAtMs] of this.#sentAtMs) {
      if (this.devices.some(({ acknowledged }) => acknowledged.has(payload))) this.#sentAtMs.delete(payload);
      else this.slowestMs = Math.max(this.slowestMs, this.brokers.cluster.simulator.now() - sentAtMs);
    }
  }
}

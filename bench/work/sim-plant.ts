import { createBrokerDevices } from '../../src/features/broker/devices/broker-devices.ts';
import { SimBrokers } from '../../test/testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../test/testing/scenarios/broker/sim-mqtt-client.ts';
import { SimFleet } from '../../test/testing/scenarios/devices/sim-fleet.ts';
import { type SimCluster, withReplication } from '../../src/testing/sim-cluster.ts';

/** One count for each node. An event is a callback of the event loop, such as a timer, a read or a finished write. */
export interface NodeCounts {
  readonly events: readonly number[];
  readonly syncs: readonly number[];
}

/** Simulated nodes `n0`, `n1` and so on, with three replicas, brokers, a model, an alarm rule and a history. */
export class SimPlant {
  readonly cluster: SimCluster;
  readonly #brokers: SimBrokers;
  readonly #nodes: readonly { readonly name: string; events: number }[];

  constructor(nodeCount: number, { mqttSlots, deviceSlots }: { mqttSlots: number; deviceSlots: number }) {
    const names = Array.from({ length: nodeCount }, (_, at) => `n${at}`);
    this.#brokers = new SimBrokers(1, names, { slots: mqttSlots }, withReplication(names.slice(0, 3)));
    this.cluster = this.#brokers.cluster;
    this.cluster.deviceSlots = deviceSlots;
    this.#nodes = names.map((name) => ({ name, events: 0 }));
    for (const node of this.#nodes) this.cluster.network.machine(node.name, { onEvent: () => void (node.events += 1) });
    const fleet = new SimFleet(this.cluster);
    this.#brokers.openDevices = async (node) => {
      await fleet.open(node, true);
      return createBrokerDevices((client) => fleet.accept(node.name, client), undefined, node.parts.logger);
    };
  }

  /** `partitions` is that of the history. */
  async start(partitions: number | undefined): Promise<void> {
    await this.#brokers.startAll();
    const text = `
kind: product
name: boiler
properties: { temperature: { type: number } }
---
kind: history
name: plant
keep: 30d
${partitions === undefined ? '' : `partitions: ${partitions}`}
---
kind: rule
name: hot
from: /device/boiler/{device}/message/property/report
each: device
alarm: { raise: value.properties.temperature > 90 }
`;
    await this.cluster.settle(this.cluster.node('n0').resources.apply([{ file: 'plant.yaml', text }]));
  }

  /** Devices with persistent sessions, which subscribe and report whenever they have connected. */
  createDevices(count: number): readonly SimMqttClient[] {
    return Array.from(
      { length: count },
      (_, at) => new SimMqttClient(this.cluster, { clientId: `b${at}`, onAdmitted }),
    );
  }

  count(): NodeCounts {
    return {
      events: this.#nodes.map(({ events }) => events),
      syncs: this.#nodes.map(({ name }) => this.cluster.disk(name).counts.syncs),
    };
  }
}

export function report(device: SimMqttClient): void {
  device.publish(`boiler/${device.clientId}/report`, `{"temperature":${20 + device.acknowledged.size}}`, 1);
}

function onAdmitted(device: SimMqttClient): void {
  device.subscribe([`cmd/boiler/${device.clientId}/#`], 1);
  report(device);
}

export function subtractCounts(left: NodeCounts, right: NodeCounts): NodeCounts {
  const subtract = (key: keyof NodeCounts): number[] => left[key].map((count, at) => count - (right[key][at] ?? 0));
  return { events: subtract('events'), syncs: subtract('syncs') };
}

/** Returns the largest count divided by the mean. */
export function findLargestShare(counts: readonly number[]): number {
  return (Math.max(...counts) * counts.length) / counts.reduce((sum, count) => sum + count, 0);
}

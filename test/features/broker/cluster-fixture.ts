import assert from 'node:assert/strict';
import type { BrokerCounters } from '../../../src/features/broker/broker-counters.ts';
import type { BrokerLimits } from '../../../src/features/broker/options.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { type SimClientOptions, SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';

export const nodes = ['a', 'b', 'c'] as const;

/** Three brokers, all of which own slots. */
export async function startBrokers(limits: BrokerLimits = {}, options: NodeOptions = {}): Promise<SimBrokers> {
  const brokers = await new SimBrokers(1, nodes, limits, options).startAll();
  await brokers.cluster.pass(6000);
  await brokers.untilStable();
  return brokers;
}

/** A client that is connected and has subscribed. */
export async function connect(
  brokers: SimBrokers,
  node: string,
  options: SimClientOptions | SimMqttClient,
): Promise<SimMqttClient> {
  const client = options instanceof SimMqttClient ? options : new SimMqttClient(brokers.cluster, options);
  client.connect(node);
  await brokers.cluster.until(() => client.state === 'connected');
  await brokers.cluster.pass(200);
  return client;
}

/** Publishes at QoS 1 and returns with the last acknowledgement. */
export async function publish(
  brokers: SimBrokers,
  node: string,
  topic: string,
  payloads: readonly string[],
): Promise<void> {
  const client = await connect(brokers, node, { clientId: `publisher on ${node}`, clean: true });
  for (const payload of payloads) client.publish(topic, payload, 1);
  await brokers.cluster.until(() => client.acknowledged.size === payloads.length);
}

/** Stops node a, which has 120 clients and owns sessions. Returns when the first clients are disconnected. */
export async function beginStop(): Promise<{
  brokers: SimBrokers;
  clients: SimMqttClient[];
  counters: BrokerCounters;
  stopped: Promise<void>;
}> {
  const brokers = await startBrokers();
  const { cluster } = brokers;
  const clients = numbers(120).map((clientId) => new SimMqttClient(cluster, { clientId }));
  for (const client of clients) client.connect('a');
  await cluster.until(() => clients.every(({ state }) => state === 'connected'));
  const { counters } = brokers.broker('a');
  assert.notEqual(counters.sessions, 0);
  const stopped = cluster.stop('a');
  await cluster.until(() => counters.clients < 120);
  return { brokers, clients, counters, stopped };
}

export function numbers(count: number): string[] {
  return Array.from({ length: count }, (_, number) => String(number));
}

export function otherNode(...except: readonly string[]): string {
  return nodes.find((node) => !except.includes(node)) ?? '';
}

export function total(brokers: SimBrokers, counter: keyof BrokerCounters): number {
  return brokers.cluster.running.reduce((sum, node) => sum + brokers.broker(node).counters[counter], 0);
}

/** Cuts a node off from the others, but not from the clients, until both halves work alone. */
export async function cutOff({ cluster }: SimBrokers, node: string): Promise<void> {
  for (const other of nodes.filter((one) => one !== node)) {
    cluster.network.faults.cut(node, other);
    cluster.network.faults.cut(other, node);
  }
  await cluster.until(() => nodes.every((one) => cluster.node(one).members().length === (one === node ? 1 : 2)));
  await cluster.pass(5000);
}

export async function heal(brokers: SimBrokers): Promise<void> {
  brokers.cluster.network.faults.heal();
  await brokers.untilStable();
  await brokers.cluster.pass(5000);
}

export function slowDown({ cluster }: SimBrokers, from: string, to: string, delayMs: number): void {
  cluster.network.faults.setEdge(from, to, { delayMinMs: delayMs, delayMaxMs: delayMs });
}

/** A client id or a topic that a node owns. */
export function keyOf(brokers: SimBrokers, owner: string, prefix: string, copy?: string): string {
  const key = numbers(200)
    .map((number) => prefix + number)
    .find((one) => brokers.placeOf(one).owner === owner && [undefined, brokers.placeOf(one).copy].includes(copy));
  assert.ok(key !== undefined);
  return key;
}

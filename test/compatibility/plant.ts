/** A small plant that uses every feature with stored data. One product fills it, and another one finds all of it again. */
import { join } from 'node:path';
import mqtt, { type IClientOptions, type MqttClient } from 'mqtt';
import { unknown } from 'valibot';
import type { BridgeEnd, ClusterNode, NodeOptions, StreamDefinition } from '../../src/index.js';
import { drawLabel, eventually } from '../integration/process-fixture.js';
import { joinTimeoutMs } from '../patient-join.js';
import { type Product, quiet } from './product.js';

/** The streams that a program of the plant defines at each start. */
export const definitions = {
  plain: {},
  orders: { copies: 2 },
  payments: { strict: true },
  readings: {
    topics: ['/reading/**', '/device/**'],
    retention: { ageMs: 86_400_000, bytes: 100_000_000, events: 1000, eventsPerTopic: 100, untilAcknowledged: true },
    whenFull: 'refuse',
    sync: 'always',
  },
  halls: { sources: [{ edge: '*', stream: 'hall' }] },
} as const satisfies Readonly<Record<string, StreamDefinition>>;

/** A resource of every kind, with the spellings of the recorded release. */
const resources = `
{ kind: role, name: hall, publish: [/hall/**] }
---
{ kind: account, name: hall1, key: the secret of hall 1, roles: [hall] }
---
{ kind: config, name: limits, value: { ordersMax: 20, snake_case: kept, after: 30s } }
---
{ kind: stream, name: alarms, topics: [/alarm/**], retention: { ageMs: 3600000, bytes: 100000000 } }
---
kind: bridge
name: cloud
nodes: [a]
server: kept://cloud
batch: { messages: 10, bytes: 64KB }
queue: { when_full: refuse, age: 1h }
forwards: [/cloud/**]
---
{ kind: rule, name: hot, from: '/heat/{boiler}', each: boiler, alarm: { raise: value > 80, clear: value < 75 } }
---
kind: rule
name: rise
from: /level/{tank}
each: tank
where: previous != null
select: { by: value - previous }
to: /rise/{key}
---
{ kind: rule, name: resting, from: /rest, everyMs: 1000, to: /rested }
---
{ kind: mqtt-gateway, name: boilers, nodes: [b], listen: '127.0.0.1:0', commandTimeoutMs: 9000 }
---
kind: listener
name: meters
nodes: [b]
listen: tcp://127.0.0.1:0
idleMs: 60000
protocol: !file meter.yaml
---
kind: mqtt-broker
name: main
nodes: [a]
listen: 127.0.0.1:0
devices: true
queueAgeMaxMs: 3600000
---
{ kind: product, name: boiler, ifInvalid: refuse, properties: { temperature: { type: number, max: 150 } } }
`;

const profile = "{ product: meter, topics: [{ topic: 'meters/{device}', report: { volts: value } }] }";

/** The nodes `a` and `b` of one cluster, with `a` as its registry. */
export class Plant {
  readonly a: ClusterNode;
  /** What the bridge has delivered. */
  readonly delivered: unknown[] = [];
  /** The values that the nodes got for the setting `limits`. */
  readonly limits: unknown[] = [];
  readonly #products: readonly [Product, Product];
  readonly #folder: string;
  readonly #label = drawLabel();
  readonly #stops: Array<() => Promise<unknown>> = [];
  #b: ClusterNode | undefined;

  /** Each node has a data folder with its name below `folder`. */
  constructor(ofA: Product, ofB: Product, folder: string) {
    this.#products = [ofA, ofB];
    this.#folder = folder;
    this.a = this.#create(ofA, 'a', { registry: true });
  }

  get b(): ClusterNode {
    if (this.#b === undefined) throw new Error('the plant has not started');
    return this.#b;
  }

  /** Starts both nodes, with the code that a program gives them at each start. */
  async start(): Promise<void> {
    await this.a.start();
    const seeds = [this.a.address];
    this.#b = this.#create(this.#products[1], 'b', { seeds, joinTimeoutMs, registry: { voters: seeds } });
    await this.b.start();
    for (const node of [this.a, this.b]) {
      node.config.watch('limits', unknown(), (value) => void this.limits.push(value));
    }
    await Promise.all(
      [this.a, this.b].flatMap((node) => [
        node.shared.join(),
        node.objects.define('order', {
          state: { paid: 0 },
          methods: { pay: ({ state }, amount: number) => (state.paid += amount) },
        }),
      ]),
    );
  }

  /** Applies a resource of every kind, waits until they run, and returns what has changed. */
  async apply(node: ClusterNode): Promise<readonly unknown[]> {
    const files = { 'meter.yaml': { base64: btoa(profile) } };
    const { revision, changes } = await node.resources.apply([{ file: 'plant.yaml', text: resources, files }]);
    await node.resources.wait(revision, 60_000);
    return changes;
  }

  /** Starts the edge `hall1`. Without a hub, it keeps its records. */
  async startEdge(product: Product, hub: string): Promise<ClusterNode> {
    const edge = this.#create(product, 'hall1', {
      label: drawLabel(),
      edge: { hub: [hub], key: 'the secret of hall 1' },
    });
    await edge.start();
    return edge;
  }

  /** Connects to the broker of the resources. `messages` gets `topic payload` of all that arrives. */
  async connect(options: IClientOptions, messages: string[] = []): Promise<MqttClient> {
    const findPort = (): string | undefined =>
      this.a.rpc.instances('scalebus.mqtt')[0]?.tags['address']?.match(/:(\d+)/)?.[1];
    await eventually('the broker listens', () => findPort() !== undefined);
    const client = mqtt.connect(`mqtt://127.0.0.1:${findPort()}`, { reconnectPeriod: 0, ...options });
    this.#stops.push(() => client.endAsync(true));
    client.on('message', (topic, payload) => messages.push(`${topic} ${String(payload)}`));
    await new Promise((resolve, reject) => client.once('connect', resolve).once('error', reject));
    return client;
  }

  /** Stops clients and nodes, the newest first. */
  async stop(): Promise<void> {
    for (const stop of this.#stops.splice(0).toReversed()) await stop();
  }

  #create(product: Product, name: string, options: NodeOptions): ClusterNode {
    const data = join(this.#folder, name);
    const node = product.createNode({ name, data, port: 0, seeds: [], label: this.#label, logger: quiet, ...options });
    const end: BridgeEnd = {
      configure: () => ({
        connect: async () => ({
          send: async (batch) => {
            this.delivered.push(...batch.map(({ value }) => value));
            return [];
          },
          close: async () => undefined,
        }),
      }),
    };
    node.bridges.defineEnd('kept', end);
    this.#stops.push(() => node.stop());
    return node;
  }
}

/** The values that a stream has now. */
export async function readValues(node: ClusterNode, name: string): Promise<readonly unknown[]> {
  const values: unknown[] = [];
  for await (const { value } of (await node.streams.open(name)).read({ untilNow: true })) values.push(value);
  return values;
}

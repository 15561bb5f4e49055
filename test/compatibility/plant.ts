/** A small plant that uses every feature with stored data. One product fills it, and another one finds all of it again. */
import { join } from 'node:path';
import mqtt, { type IClientOptions, type MqttClient } from 'mqtt';
import { unknown } from 'valibot';
import { readField } from '../../src/base/errors.ts';
import { textToBytes } from '../../src/base/text.ts';
import type { BridgeEnd, BridgeMessage, ClusterNode, NodeOptions, StreamDefinition } from '../../src/index.ts';
import { drawLabel, eventually } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { type Product, quiet } from './product.ts';

/** The streams that a program of the plant defines at each start. */
export const definitions = {
  plain: {},
  orders: { copies: 2 },
  payments: { strict: true },
  readings: {
    topics: ['/reading/**', '/device/boiler/**'],
    retention: { ageMs: 86_400_000, bytes: 100_000_000, events: 1000, eventsPerTopic: 100, untilAcknowledged: true },
    whenFull: 'refuse',
    sync: 'always',
  },
  halls: { sources: [{ edge: '*', stream: 'hall' }] },
} as const satisfies Readonly<Record<string, StreamDefinition>>;

/** A resource of every kind. */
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

export const dataKey = 'a data key with 32 characters or more';

/** The name of a node of the plant. */
export type NodeName = 'a' | 'b' | 'c';

/** The first of three ports for voters, which keep their addresses. They are below those that systems give to outgoing connections. */
export function drawVoterPort(): number {
  return 20_000 + 3 * Math.floor(Math.random() * 4000);
}

/**
 * The nodes `a` and `b` of one cluster, with `a` as its registry. With `voterPort` it has a third node `c`. All three are then voters, and
 * have `copies: 3`, a history and a data key.
 */
export class Plant {
  /** What the bridge has delivered. */
  readonly delivered: unknown[] = [];
  /** The values that the nodes got for the setting `limits`. */
  readonly limits: unknown[] = [];
  readonly #products: readonly [Product, Product];
  readonly #folder: string;
  readonly #voterPort: number | undefined;
  readonly #label = drawLabel();
  readonly #stops: Array<() => Promise<unknown>> = [];
  readonly #nodes = new Map<NodeName, ClusterNode>();
  #keyOption: Pick<NodeOptions, 'dataKey'> = {};
  #slotsOption: { readonly slots?: number } = {};

  /** Each node has a data folder with its name below `folder`. */
  constructor(ofA: Product, ofB: Product, folder: string, voterPort?: number) {
    this.#products = [ofA, ofB];
    this.#folder = folder;
    this.#voterPort = voterPort;
  }

  /** Gives a data key also to a plant without `voterPort`, so that today's nodes accept new secrets. */
  withDataKey(): this {
    this.#keyOption = { dataKey };
    return this;
  }

  /** Gives the object type the same slots on every release. They differ in the default for a new type. */
  withSlots(slots: number): this {
    this.#slotsOption = { slots };
    return this;
  }

  get a(): ClusterNode {
    return this.node('a');
  }

  get b(): ClusterNode {
    return this.node('b');
  }

  node(name: NodeName): ClusterNode {
    const node = this.#nodes.get(name);
    if (node === undefined) throw new Error(`the node ${name} has not started`);
    return node;
  }

  /** Starts all nodes, with the code that a program gives them at each start. */
  async start(): Promise<void> {
    const [ofA, ofB] = this.#products;
    await this.#startNode(ofA, 'a');
    await this.#startNode(ofB, 'b');
    if (this.#voterPort !== undefined) await this.#startNode(ofB, 'c');
    // On a busy machine, the first election can take longer than a request waits.
    await eventually('the registry has a leader', () => hasLeader(this.a), 120_000);
    await Promise.all([...this.#nodes.values()].map((node) => this.#runProgram(node)));
  }

  /** Upgrades a node as the guide says: drains it, and starts another product on its folder. */
  async upgrade(name: NodeName, product: Product): Promise<void> {
    const node = this.node(name);
    const { exitCode, errors } = await product.run('drain', name, '--node', node.address);
    if (exitCode !== 0) throw new Error(`drain ${name}: ${errors}`);
    await node.stop();
    const started = await this.#startNode(product, name);
    // The nodes share one process, which stands still while it compiles the sources of the new one. That can cost the registry its leader.
    for (const one of this.#nodes.values()) {
      await eventually('the registry has a leader', () => hasLeader(one), 120_000);
    }
    await this.#runProgram(started);
  }

  /** Applies a resource of every kind, waits until they run, and returns what has changed. */
  async apply(node: ClusterNode): Promise<readonly unknown[]> {
    const files = { 'meter.yaml': { base64: btoa(profile) } };
    // With copies, a broker needs a second one to keep its sessions.
    const text = this.#voterPort === undefined ? resources : resources.replaceAll('nodes: [a]', 'nodes: [a, b, c]');
    const { revision, changes } = await node.resources.apply([{ file: 'plant.yaml', text, files }]);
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
    const client = await connectClient(this.a, options, messages);
    this.#stops.push(() => client.endAsync(true));
    return client;
  }

  /** Stops clients and nodes, the newest first. */
  async stop(): Promise<void> {
    const stops = this.#stops.splice(0).toReversed();
    // Voters stop together, or the last one waits for a majority that has gone.
    if (this.#voterPort !== undefined) await Promise.all(stops.map((stop) => stop()));
    else for (const stop of stops) await stop();
  }

  async #startNode(product: Product, name: NodeName): Promise<ClusterNode> {
    const seeds = [...this.#nodes].flatMap(([other, { address }]) => (other === name ? [] : [address]));
    const node = this.#create(product, name, { seeds, joinTimeoutMs, ...this.#optionsOf(name, seeds) });
    this.#nodes.set(name, node);
    await node.start();
    return node;
  }

  #optionsOf(name: NodeName, seeds: readonly string[]): NodeOptions {
    const first = this.#voterPort;
    if (first === undefined) return { registry: name === 'a' ? true : { voters: seeds }, ...this.#keyOption };
    return {
      port: first + 'abc'.indexOf(name),
      registry: { voters: [0, 1, 2].map((at) => `127.0.0.1:${first + at}`) },
      copies: 3,
      history: true,
      dataKey,
    };
  }

  async #runProgram(node: ClusterNode): Promise<void> {
    node.config.watch('limits', unknown(), (value) => void this.limits.push(value));
    await Promise.all([
      node.shared.join(),
      node.objects.define('order', {
        ...this.#slotsOption,
        state: { paid: 0 },
        methods: { pay: ({ state }, amount: number) => (state.paid += amount) },
      }),
    ]);
  }

  #create(product: Product, name: string, options: NodeOptions): ClusterNode {
    const data = join(this.#folder, name);
    const node = product.createNode({ name, data, port: 0, seeds: [], label: this.#label, logger: quiet, ...options });
    node.bridges.defineEnd(
      'kept',
      createKeptEnd(({ value }) => void this.delivered.push(value)),
    );
    this.#stops.push(() => node.stop());
    return node;
  }
}

async function hasLeader({ registry }: ClusterNode): Promise<boolean> {
  try {
    await registry.get('/plant/owner');
    return true;
  } catch (error) {
    if (readField(error, 'code') === 'quorum-lost') return false;
    throw error;
  }
}

/** A connector of bridges that passes each message to a function. */
export function createKeptEnd(keep: (message: BridgeMessage) => void): BridgeEnd {
  const send = async (batch: readonly BridgeMessage[]) => {
    for (const message of batch) keep(message);
    return [];
  };
  return { configure: () => ({ connect: async () => ({ send, close: async () => undefined }) }) };
}

/** The ports of the MQTT brokers in the cluster of a node. */
export function findBrokerPorts({ rpc }: ClusterNode): readonly number[] {
  return rpc.instances('scalebus.mqtt').flatMap(({ tags }) => tags['address']?.match(/(?<=:)\d+/)?.map(Number) ?? []);
}

/** Connects to a broker in the cluster of a node. `messages` gets `topic payload` of all that arrives. */
export async function connectClient(
  node: ClusterNode,
  options: IClientOptions,
  messages: string[],
): Promise<MqttClient> {
  await eventually('the broker listens', () => findBrokerPorts(node).length > 0);
  const client = mqtt.connect(`mqtt://127.0.0.1:${findBrokerPorts(node)[0]}`, { reconnectPeriod: 0, ...options });
  client.on('message', (topic, payload) => messages.push(`${topic} ${String(payload)}`));
  await new Promise((resolve, reject) => {
    client.once('connect', resolve).once('error', reject);
    client.once('close', () => reject(new Error('the broker has closed the connection')));
  });
  return client;
}

/** Applies resources, waits until they run, and returns their revision. */
export async function applyDocuments({ resources: all }: ClusterNode, documents: readonly string[]): Promise<number> {
  const { revision } = await all.apply([{ file: 'more.yaml', text: documents.join('\n---\n') }]);
  await all.wait(revision, 60_000);
  return revision;
}

/** Returns `admitted` or `refused`. */
export async function logInDevice({ devices }: ClusterNode, user: string, password: string): Promise<string> {
  const client = { user, clientId: 'client', certificate: undefined, remote: '127.0.0.1:1' };
  return (await devices.authenticate({ ...client, password: textToBytes(password) })).kind;
}

/** Returns the HTTP status that a console of the node gives to `name:password`. */
export async function logInAccount(product: Product, node: ClusterNode, login: string): Promise<number> {
  const server = product.createConsole(node, { listen: '127.0.0.1:0', accounts: true });
  await server.start();
  try {
    return (await fetch(`${server.url}api/members`, { headers: { authorization: `Basic ${btoa(login)}` } })).status;
  } finally {
    await server.stop();
  }
}

/** The values that a stream has now. */
export async function readValues(node: ClusterNode, name: string): Promise<readonly unknown[]> {
  const values: unknown[] = [];
  for await (const { value } of (await node.streams.open(name)).read({ untilNow: true })) values.push(value);
  return values;
}

/** A cluster of up to three nodes with data directories that sets no option for safety, and whose nodes change their release one by one. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import mqtt, { type IClientOptions, type MqttClient } from 'mqtt';
import { readField } from '../../src/base/errors.ts';
import type { ClusterNode, NodeOptions } from '../../src/index.ts';
import { drawLabel, eventually } from '../integration/process-fixture.ts';
import { createKeptEnd, drawVoterPort, type NodeName, readValues } from './plant.ts';
import { type Product, quiet } from './product.ts';

/** Only a test that fails waits this long. */
const waitMs = 90_000;
const session = { clientId: 'reader', clean: false } as const;

interface Member {
  readonly node: ClusterNode;
  readonly product: Product;
  readonly brokerAddress: string | undefined;
}

/** Each `write` stores a new id in data of every kind that needs no registry, and `check` finds all ids again. */
export class Workshop implements AsyncDisposable {
  /** What bridges to `kept://` have delivered. */
  readonly delivered: unknown[] = [];
  readonly #names: readonly NodeName[];
  readonly #brokerNames: readonly NodeName[];
  readonly #folder = mkdtempSync(join(tmpdir(), 'scalebus-workshop-'));
  readonly #label = drawLabel();
  readonly #firstPort = drawVoterPort();
  readonly #members = new Map<NodeName, Member>();
  readonly #created: ClusterNode[] = [];
  readonly #ids: string[] = [];

  /** The clients of a node that is not in `brokerNames` use the broker of `a`. */
  constructor(names: readonly NodeName[], brokerNames: readonly NodeName[] = names) {
    this.#brokerNames = brokerNames;
    this.#names = names;
  }

  get addresses(): readonly string[] {
    return this.#names.map((_, at) => `127.0.0.1:${this.#firstPort + at}`);
  }

  directoryOf(name: NodeName): string {
    return join(this.#folder, name);
  }

  node(name: NodeName): ClusterNode {
    return this.#member(name).node;
  }

  /** Starts all nodes. Each one leads a stream, and the first one also that of the reports. */
  async open(product: Product, options: NodeOptions = {}): Promise<void> {
    for (const name of this.#names) await this.start(name, product, options);
    for (const name of this.#names) await this.node(name).streams.define(`of-${name}`);
    await this.node('a').streams.define('reports', { topics: ['/device/meter/*/message/property/report'] });
    const reader = await this.#connect('a', session);
    await reader.subscribeAsync('news/#', { qos: 1 });
    await reader.endAsync();
  }

  async start(name: NodeName, product: Product, options: NodeOptions = {}): Promise<void> {
    const own = { name, data: this.directoryOf(name), port: this.#firstPort + this.#names.indexOf(name) };
    const node = product.createNode({ ...own, label: this.#label, seeds: this.addresses, logger: quiet, ...options });
    this.#created.push(node);
    node.bridges.defineEnd(
      'kept',
      createKeptEnd(({ value }) => void this.delivered.push(value)),
    );
    await node.start();
    const broker = this.#brokerNames.includes(name)
      ? product.createMqttBroker(node, { listen: '127.0.0.1:0', devices: true })
      : undefined;
    await broker?.start();
    await node.shared.join();
    await node.objects.define('order', {
      state: { paid: 0 },
      methods: { pay: ({ state }, amount: number) => (state.paid += amount) },
    });
    this.#members.set(name, { node, product, brokerAddress: broker?.address });
  }

  /** Stops a node as SIGTERM does. */
  async stop(name: NodeName): Promise<void> {
    await this.node(name).stop();
    this.#members.delete(name);
  }

  /** Stops a node as soon as that is safe for the data. */
  async drain(name: NodeName): Promise<void> {
    const { node, product } = this.#member(name);
    const { exitCode, errors } = await product.run('drain', name, '--node', node.address, '--wait', `${waitMs}ms`);
    assert.equal(exitCode, 0, errors);
    await this.stop(name);
  }

  async untilHealthy(): Promise<void> {
    const { node, product } = this.#member('a');
    let printed = '';
    const isHealthy = async (): Promise<boolean> => {
      const { exitCode, out } = await product.run('status', '--check', '--node', node.address);
      printed = out;
      return exitCode === 0;
    };
    await eventually('status --check passes', isHealthy, waitMs).catch((cause: unknown) => {
      throw new Error(printed, { cause });
    });
  }

  /** Writes through each node that runs. */
  async write(): Promise<void> {
    for (const [name, { node }] of this.#members) {
      const id = `${name}${this.#ids.length}`;
      for (const leader of this.#names) await (await node.streams.open(`of-${leader}`)).append(id);
      await node.objects.get('order', id)['pay']?.(30);
      await node.shared.map('prices').set(id, 12);
      await node.shared.counter('visits').add(1);
      await node.devices.put(`meter/${id}`, { labels: { site: 'north' } });
      const client = await this.#connect(name, {});
      await client.publishAsync(`meter/${id}/report`, JSON.stringify({ id }), { qos: 1 });
      await client.publishAsync(`news/${id}`, id, { qos: 1 });
      await client.publishAsync(`state/${id}`, id, { qos: 1, retain: true });
      await client.endAsync();
      this.#ids.push(id);
    }
    // 0.4.0 acknowledges a report before it is stored.
    await eventually(
      'the stream has the reports',
      async () => (await this.#readReports('a')).size === this.#ids.length,
    );
  }

  /** Finds all that was written. It empties the queue of the MQTT session, so it is the last step of a test. */
  async check(name: NodeName): Promise<void> {
    const [node, ids] = [this.node(name), this.#ids];
    for (const leader of this.#names) assert.deepEqual(await readValues(node, `of-${leader}`), ids);
    assert.deepEqual(await this.#readReports(name), new Set(ids));
    assert.deepEqual(await node.shared.map('prices').entries(), new Map(ids.map((id) => [id, 12])));
    assert.equal(await node.shared.counter('visits').get(), ids.length);
    for (const id of ids) {
      assert.equal(await node.objects.get('order', id)['pay']?.(0), 30, id);
      assert.deepEqual((await node.devices.get(`meter/${id}`)).labels, { site: 'north' });
      assert.deepEqual((await node.devices.read(`meter/${id}`)).properties, { id });
    }
    const topics = new Set<string>();
    const reader = await this.#connect(name, session, (topic) => topics.add(topic));
    try {
      await reader.subscribeAsync('state/#', { qos: 1 });
      await eventually('the queued and the retained messages arrive', () => topics.size === 2 * ids.length, waitMs);
    } finally {
      await reader.endAsync(true);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#created.map((node) => node.stop()));
    rmSync(this.#folder, { recursive: true });
  }

  #member(name: NodeName): Member {
    return this.#members.get(name) ?? assert.fail(`the node ${name} does not run`);
  }

  async #readReports(name: NodeName): Promise<ReadonlySet<unknown>> {
    const reports = await readValues(this.node(name), 'reports');
    return new Set(reports.map((report) => readField(readField(report, 'properties'), 'id')));
  }

  async #connect(name: NodeName, options: IClientOptions, onTopic?: (topic: string) => void): Promise<MqttClient> {
    const address = this.#member(name).brokerAddress ?? this.#member('a').brokerAddress;
    const client = mqtt.connect(`mqtt://${address}`, { reconnectPeriod: 0, ...options });
    client.on('message', (topic) => onTopic?.(topic));
    await new Promise((resolve, reject) => client.once('connect', resolve).once('error', reject));
    return client;
  }
}

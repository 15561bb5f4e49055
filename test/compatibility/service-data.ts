/** The stored data that came with 0.2.0: partitions, short history blocks, delayed runs, kept answers, queued messages, audit log and usage. */
import assert from 'node:assert/strict';
import { readField } from '../../src/base/errors.ts';
import type { ClusterNode } from '../../src/index.ts';
import { type KeepingServer, type KeptRequest, startWebServer } from '../features/rules/steps/outside-servers.ts';
import { eventually } from '../integration/process-fixture.ts';
import type { Plant } from './plant.ts';
import type { Product } from './product.ts';

const [minuteMs, dayMs] = [60_000, 86_400_000];
const keys = ['1', '2', '3', '4', '5', '6', '7', '8'];
const password = 'the password of both accounts';
const body = JSON.stringify({ topic: '/news', value: 1 });

/** Writes each format with a release, and finds it again with today's code. */
export class ServiceData {
  /** The number of resources that `write` adds. */
  readonly resourceCount = 8;
  readonly #chat: KeepingServer<KeptRequest>;
  readonly #startMs = (Math.floor(Date.now() / dayMs) - 3) * dayMs;
  #records: unknown;
  #run: unknown;
  #audit: readonly unknown[] = [];

  static async start(): Promise<ServiceData> {
    // The chat stays down, so the messages stay in their queues.
    return new ServiceData(await startWebServer(Array.from({ length: 1000 }, () => 503)));
  }

  private constructor(chat: KeepingServer<KeptRequest>) {
    this.#chat = chat;
  }

  stop(): void {
    this.#chat.close();
  }

  /** Returns the revision of the resources. Make the backup right afterwards, while the last report is only in the log of latest values. */
  async write(plant: Plant, old: Product): Promise<number> {
    await writeUsage(plant, old);
    const { a, b } = plant;
    const url = `http://${this.#chat.host}`;
    const revision = await apply(a, [
      '{ kind: history, name: pumps, products: [pump], partitions: 2 }',
      '{ kind: stream, name: parcels, partitions: 3 }',
      `{ kind: receiver, name: chat, webhook: { url: '${url}/receiver' }, routes: [], groupWait: 0s }`,
      "{ kind: rule, name: tell, from: /tell, notify: { receiver: chat, text: '{value}' } }",
      `{ kind: rule, name: post, from: /tell, notify: { webhook: '${url}/rule', text: '{value}' } }`,
    ]);
    await b.bus.publishConfirmed('/tell', 'the door is open', { level: 'handled' });
    await this.checkMessages();
    await this.#writePartitions(b);
    await b.jobs.start('remind', { id: 'later', input: 'delayed', delay: '1h' });
    this.#run = await b.jobs.status('remind', 'later');
    assert.equal(await charge(old, b, 'first answer'), 'first answer');
    this.#audit = await readRows(old, b, 'audit');
    assert.ok(this.#audit.some((row) => readField(row, 'user') === 'anna@acme'));
    // The release writes entries for traffic a second late, and nothing shows when it has. An earlier backup lacks them.
    const newestMs = Math.max(...this.#audit.map((row) => Number(readField(row, 'atMs'))));
    await eventually('the audit log is on disk', () => Date.now() > newestMs + 2000);
    const device = await plant.connect({});
    // A replay of the log must end with the newer value.
    for (const temperature of [70, 71]) {
      await device.publishAsync('boiler/b3/report', JSON.stringify({ temperature }), { qos: 1 });
      await eventually('the value is known', async () => (await readTemperature(b)) === temperature);
    }
    return revision;
  }

  async checkStream(node: ClusterNode): Promise<void> {
    const records = await readParcels(node);
    assert.deepEqual(records, this.#records);
    const stream = await node.streams.open('parcels');
    for (const key of keys) {
      const { partition, sequence, repeated } = await stream.append('again', { key, id: key });
      assert.deepEqual([{ partition, sequence, value: `parcel ${key}` }, repeated], [records.get(key), true]);
    }
  }

  /** A question that names its device asks only the partition that the hash gives. */
  async checkHistory({ history }: ClusterNode): Promise<void> {
    for (const key of keys) {
      const written = this.#pointsOf(key);
      const question = { devices: [`pump/${key}`], from: this.#startMs, to: this.#startMs + 2 * dayMs };
      const { items } = await history.points(question);
      assert.deepEqual(
        items.map(({ device, timeMs, properties }) => ({ device, timeMs, properties })),
        written,
      );
      const { series } = await history.query({ ...question, aggregates: ['sum'] });
      assert.deepEqual(series[0]?.values.sum, [written.reduce((sum, { properties }) => sum + properties.flow, 0)]);
    }
  }

  async checkDelayedRun({ jobs }: ClusterNode): Promise<void> {
    await jobs.define('remind', {}, ({ input }) => input);
    await jobs.start('remind', { id: 'now' });
    await jobs.wait('remind', 'now');
    assert.deepEqual(await jobs.status('remind', 'later'), this.#run);
    // This shows the input without waiting for an hour.
    assert.equal(await jobs.cancel('remind', 'later'), true);
    await jobs.retry('remind', 'later');
    assert.equal((await jobs.wait('remind', 'later')).result, 'delayed');
  }

  async checkAnswer(today: Product, node: ClusterNode): Promise<void> {
    assert.equal(await charge(today, node, 'second answer'), 'first answer');
  }

  async checkMessages(): Promise<void> {
    for (const path of ['/receiver', '/rule']) {
      const isSent = (one: KeptRequest): boolean =>
        one.line === `POST ${path}` && one.body.includes('the door is open');
      await eventually(`a node posts the message to ${path}`, () => this.#chat.got.some(isSent), 150_000);
    }
  }

  /** Call it when no node of the release runs any more. */
  forgetMessages(): void {
    this.#chat.got.length = 0;
  }

  async checkLatestValue(node: ClusterNode): Promise<void> {
    await eventually('the device has its last value', async () => (await readTemperature(node)) === 71, 60_000);
  }

  async checkAudit(today: Product, node: ClusterNode): Promise<void> {
    const found = await readRows(today, node, 'audit');
    assert.deepEqual(found.slice(-this.#audit.length), this.#audit);
  }

  async checkUsage(today: Product, node: ClusterNode): Promise<void> {
    const used = (await readRows(today, node, 'tenants/usage')).filter((row) => readField(row, 'messagesIn') !== 0);
    assert.deepEqual(
      used.map((row) => ['tenant', 'messagesIn', 'bytesIn'].map((name) => readField(row, name))),
      [['acme', 1, body.length]],
    );
  }

  async #writePartitions(node: ClusterNode): Promise<void> {
    const stream = await node.streams.open('parcels');
    for (const key of keys) await stream.append(`parcel ${key}`, { key, id: key });
    const records = await readParcels(node);
    assert.equal(new Set(Array.from(records.values(), ({ partition }) => partition)).size, 3);
    this.#records = records;
    await node.history.write(keys.flatMap((key) => this.#pointsOf(key)));
    await node.history.compact();
  }

  /** The first day has one hour with three readings, so its hours get version 2. Those of the second get version 3, and its readings version 2. */
  #pointsOf(key: string) {
    return [0, 10, 20, 60, 120, 1440, 1450, 1500].map((minutes) => ({
      device: `pump/${key}`,
      timeMs: this.#startMs + minutes * minuteMs,
      properties: { flow: minutes + Number(key) },
    }));
  }
}

async function apply({ resources }: ClusterNode, documents: readonly string[]): Promise<number> {
  const { revision } = await resources.apply([{ file: 'more.yaml', text: documents.join('\n---\n') }]);
  await resources.wait(revision, 60_000);
  return revision;
}

async function writeUsage(plant: Plant, old: Product): Promise<void> {
  await apply(plant.a, [
    '{ kind: tenant, name: acme }',
    `{ kind: account, name: auditor, password: ${password}, view: [audit, resources] }`,
    `{ kind: account, name: anna, tenant: acme, password: ${password}, publish: ['/**'] }`,
  ]);
  const server = old.createConsole(plant.node('c'), { listen: '127.0.0.1:0', accounts: true });
  await server.start();
  const headers = { authorization: `Basic ${btoa(`anna@acme:${password}`)}`, 'content-type': 'application/json' };
  const answer = await fetch(`${server.url}api/publish`, { method: 'POST', headers, body });
  assert.equal(answer.status, 200, await answer.text());
  await server.stop();
}

async function readRows(product: Product, node: ClusterNode, route: string): Promise<readonly unknown[]> {
  const server = product.createConsole(node, { listen: '127.0.0.1:0', accounts: true });
  await server.start();
  try {
    const headers = { authorization: `Basic ${btoa(`auditor:${password}`)}` };
    const answer: unknown = await (await fetch(`${server.url}api/${route}`, { headers })).json();
    const rows = readField(answer, 'rows');
    assert.ok(Array.isArray(rows), JSON.stringify(answer));
    assert.deepEqual(readField(answer, 'missing'), []);
    return rows;
  } finally {
    await server.stop();
  }
}

/** Calls with the same key each time. `answer` is what the handler gives if it runs. */
function charge({ call, defineService }: Product, { rpc }: ClusterNode, answer: string): Promise<string> {
  const bank = defineService('bank', { version: '1.0.0', methods: { charge: call<number, string>() } });
  rpc.register(bank, { charge: () => answer });
  return rpc.client(bank).charge(950, { idempotencyKey: 'order 17' });
}

async function readParcels({ streams }: ClusterNode) {
  const records = new Map<string | undefined, { partition: number | undefined; sequence: number; value: unknown }>();
  for await (const { key, partition, sequence, value } of (await streams.open('parcels')).read({ untilNow: true })) {
    records.set(key, { partition, sequence, value });
  }
  return records;
}

async function readTemperature({ devices }: ClusterNode): Promise<unknown> {
  return (await devices.read('boiler/b3')).properties['temperature'];
}

/** The stored data that came with 0.2.0: partitions, short history blocks, delayed runs, kept answers, queued messages, audit log and usage. */
import assert from 'node:assert/strict';
import { readField } from '../../../src/base/errors.ts';
import type { ClusterNode } from '../../../src/index.ts';
import { eventually } from '../../integration/process-fixture.ts';
import { assertAsRecorded } from '../differences.ts';
import { applyDocuments, type Plant } from '../plant.ts';
import type { Product } from '../product.ts';
import type { ChatServer } from './chat-server.ts';

const [minuteMs, dayMs] = [60_000, 86_400_000];
const keys = ['1', '2', '3', '4', '5', '6', '7', '8'];
const password = 'the password of both accounts';
const body = JSON.stringify({ topic: '/news', value: 1 });

/** What the release itself has found after `writeServices`. */
export interface WrittenServices {
  readonly revision: number;
  /** The start of the first day with readings. */
  readonly startMs: number;
  readonly parcels: Awaited<ReturnType<typeof readParcels>>;
  readonly run: unknown;
  readonly audit: readonly unknown[];
}

/** Make the backup right afterwards, while the last report is only in the log of latest values. */
export async function writeServices(plant: Plant, old: Product, chat: ChatServer): Promise<WrittenServices> {
  await writeUsage(plant, old);
  const { a, b } = plant;
  const revision = await applyDocuments(a, [
    '{ kind: history, name: pumps, products: [pump], partitions: 2 }',
    '{ kind: stream, name: parcels, partitions: 3 }',
    "{ kind: receiver, name: chat, webhook: { url: '${RULE_CHAT_URL}/receiver' }, routes: [], groupWait: 0s }",
    "{ kind: rule, name: tell, from: /tell, notify: { receiver: chat, text: '{value}' } }",
    "{ kind: rule, name: post, from: /tell, notify: { webhook: '${RULE_CHAT_URL}/rule', text: '{value}' } }",
  ]);
  await b.bus.publishConfirmed('/tell', 'the door is open', { level: 'handled' });
  await checkMessages(chat);
  const stream = await b.streams.open('parcels');
  for (const key of keys) await stream.append(`parcel ${key}`, { key, id: key });
  const parcels = await readParcels(b);
  assert.equal(new Set(Object.values(parcels).map(({ partition }) => partition)).size, 3);
  const startMs = (Math.floor(Date.now() / dayMs) - 3) * dayMs;
  await b.history.write(keys.flatMap((key) => listPoints(key, startMs)));
  await b.history.compact();
  await b.jobs.start('remind', { id: 'later', input: 'delayed', delay: '1h' });
  const run = await b.jobs.status('remind', 'later');
  assert.equal(await charge(old, b, 'first answer'), 'first answer');
  const audit = await readRows(old, b, 'audit');
  assert.ok(audit.some((row) => readField(row, 'user') === 'anna@acme'));
  // The release writes entries for traffic a second late, and nothing shows when it has. An earlier backup lacks them.
  const newestMs = Math.max(...audit.map((row) => Number(readField(row, 'atMs'))));
  await eventually('the audit log is on disk', () => Date.now() > newestMs + 2000);
  const device = await plant.connect({});
  // A replay of the log must end with the newer value.
  for (const temperature of [70, 71]) {
    await device.publishAsync('boiler/b3/report', JSON.stringify({ temperature }), { qos: 1 });
    await eventually('the value is known', async () => (await readTemperature(b)) === temperature);
  }
  return { revision, startMs, parcels, run, audit };
}

export async function checkPartitions(node: ClusterNode, { parcels }: WrittenServices): Promise<void> {
  assert.deepEqual(await readParcels(node), parcels);
  const stream = await node.streams.open('parcels');
  for (const key of keys) {
    const { partition, sequence, repeated } = await stream.append('again', { key, id: key });
    assert.deepEqual([{ partition, sequence, value: `parcel ${key}` }, repeated], [parcels[key], true]);
  }
}

/** A query that names its device goes only to the partition that the hash gives. */
export async function checkPartitionedHistory({ history }: ClusterNode, { startMs }: WrittenServices): Promise<void> {
  for (const key of keys) {
    const written = listPoints(key, startMs);
    const query = { devices: [`pump/${key}`], from: startMs, to: startMs + 2 * dayMs };
    const { items } = await history.points(query);
    assert.deepEqual(
      items.map(({ device, timeMs, properties }) => ({ device, timeMs, properties })),
      written,
    );
    const { series } = await history.query({ ...query, aggregates: ['sum'] });
    assert.deepEqual(series[0]?.values.sum, [written.reduce((sum, { properties }) => sum + properties.flow, 0)]);
  }
}

export async function checkDelayedRun({ jobs }: ClusterNode, { run }: WrittenServices): Promise<void> {
  await jobs.define('remind', {}, ({ input }) => input);
  await jobs.start('remind', { id: 'now' });
  await jobs.wait('remind', 'now');
  assertAsRecorded(await jobs.status('remind', 'later'), run);
  // This shows the input without waiting for an hour.
  assert.equal(await jobs.cancel('remind', 'later'), true);
  await jobs.retry('remind', 'later');
  assert.equal((await jobs.wait('remind', 'later')).result, 'delayed');
}

export async function checkStoredResponse(today: Product, node: ClusterNode): Promise<void> {
  assert.equal(await charge(today, node, 'second answer'), 'first answer');
}

/** The chat refuses each message, so they stay in their queues and are sent again and again. */
export async function checkMessages({ got }: ChatServer): Promise<void> {
  for (const path of ['/receiver', '/rule']) {
    const isSent = (): boolean =>
      got.some((one) => one.line === `POST ${path}` && one.body.includes('the door is open'));
    await eventually(`a node posts the message to ${path}`, isSent, 150_000);
  }
}

export async function checkLatestValue(node: ClusterNode): Promise<void> {
  await eventually('the device has its last value', async () => (await readTemperature(node)) === 71, 60_000);
}

export async function checkAudit(today: Product, node: ClusterNode, { audit }: WrittenServices): Promise<void> {
  assertAsRecorded((await readRows(today, node, 'audit')).slice(-audit.length), audit);
}

export async function checkUsage(today: Product, node: ClusterNode): Promise<void> {
  const used = (await readRows(today, node, 'tenants/usage')).filter((row) => readField(row, 'messagesIn') !== 0);
  assert.deepEqual(
    used.map((row) => ['tenant', 'messagesIn', 'bytesIn'].map((name) => readField(row, name))),
    [['acme', 1, body.length]],
  );
}

/** The first day has one hour with three readings, so its hours get version 2. Those of the second get version 3, and its readings version 2. */
function listPoints(key: string, startMs: number) {
  return [0, 10, 20, 60, 120, 1440, 1450, 1500].map((minutes) => ({
    device: `pump/${key}`,
    timeMs: startMs + minutes * minuteMs,
    properties: { flow: minutes + Number(key) },
  }));
}

async function writeUsage(plant: Plant, old: Product): Promise<void> {
  await applyDocuments(plant.a, [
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
  const records: Record<string, { partition: number | undefined; sequence: number; value: unknown }> = {};
  for await (const { key, partition, sequence, value } of (await streams.open('parcels')).read({ untilNow: true })) {
    records[String(key)] = { partition, sequence, value };
  }
  return records;
}

async function readTemperature({ devices }: ClusterNode): Promise<unknown> {
  return (await devices.read('boiler/b3')).properties['temperature'];
}

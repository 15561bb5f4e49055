/** The large sample: a plant with data of every kind, in the directories `stopped` and `backup`. */
import assert from 'node:assert/strict';
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { firstValueFrom } from 'rxjs';
import type { ClusterNode } from '../../../src/index.ts';
import { eventually } from '../../integration/process-fixture.ts';
import { assertAsRecorded } from '../differences.ts';
import { definitions, logInAccount, Plant, readValues } from '../plant.ts';
import type { Product } from '../product.ts';
import { type ChatServer, startChatServer } from './chat-server.ts';
import { checkFleet, writeFleet, type WrittenFleet } from './fleet-data.ts';
import { checkJobStream, writeJobStream, type WrittenRuns } from './job-stream-data.ts';
import { readSamples, type Site } from './records.ts';
import {
  checkAudit,
  checkDelayedRun,
  checkLatestValue,
  checkMessages,
  checkPartitionedHistory,
  checkPartitions,
  checkStoredResponse,
  checkUsage,
  writeServices,
  type WrittenServices,
} from './service-data.ts';
import { checkRollback, writeDiscardedData, type WrittenUndo } from './undo-data.ts';

/** The key of an account. It looks like a placeholder, but 23bcc59 took it as it is. Later releases need `$${` for that. */
const literalKey = '${ADMIN_PASSWORD}';
const variable = 'the value of the variable';
const handled = { level: 'handled' } as const;
const session = { clientId: 'reader', clean: false } as const;
const order = { text: 'größe', bytes: Uint8Array.of(1, 2), list: [1.5, null] };
/** Enough keys for each node to own some. */
const orderKeys = ['1', '2', '3', '4', '5', '6', '7', '8'];
/** The registry stores the addresses of its voters. No other test draws this port or the next two. */
const voterPort = 19_700;

/** What a release itself has said about its plant. A part is missing if the release lacked its features. */
export interface WrittenPlant extends Awaited<ReturnType<typeof writeBasics>> {
  readonly revision: number;
  readonly resources: Awaited<ReturnType<typeof describeResources>>;
  readonly streams: unknown;
  readonly voterPort: number | undefined;
  readonly fleet: WrittenFleet | undefined;
  readonly services: WrittenServices | undefined;
  readonly runs: WrittenRuns | undefined;
  readonly undo: WrittenUndo | undefined;
}

/** A plant whose nodes run today's code on the data of a release. */
export interface OpenedPlant {
  readonly plant: Plant;
  readonly today: Product;
  readonly chat: ChatServer;
}

/** Sets the variable of the placeholder, so that a reader which resolves the stored text would change the key. */
export function setPlaceholder(): Disposable {
  process.env['ADMIN_PASSWORD'] = variable;
  return { [Symbol.dispose]: () => void Reflect.deleteProperty(process.env, 'ADMIN_PASSWORD') };
}

/** Declares the tests that find all data of a release. They change it, so each plant serves them once. */
export function itHasAllData(commit: string, isBackup: boolean, open: () => OpenedPlant): void {
  const written = readSamples(commit)['plant']?.written as WrittenPlant;
  const { fleet, services, runs, undo } = written;
  const node = (): ClusterNode => open().plant.b;
  for (const declare of [itHasResources, itHasStreams, itHasState, itHasClients]) declare(written, open);
  if (fleet !== undefined) {
    it('has desired state, history, files, rollouts and encrypted secrets', () => checkFleet(node(), fleet));
  }
  if (services !== undefined) {
    it('has a stream with partitions, and each key stays in its partition', () => checkPartitions(node(), services));
    it('has a partitioned history, including its sparse days', () => checkPartitionedHistory(node(), services));
    it('has a delayed run, which still waits', () => checkDelayedRun(node(), services));
    it('returns the first response for an idempotency key', () => checkStoredResponse(open().today, node()));
    it('has the value of the last acknowledged report', () => checkLatestValue(node()));
    it('has the audit log', () => checkAudit(open().today, node(), services));
    // A running node stores its counts only once a minute, so the backup may lack them.
    if (!isBackup) it('has the usage of a tenant', () => checkUsage(open().today, node()));
    it('sends the queued messages of a receiver and of a rule', () => checkMessages(open().chat));
  }
  if (runs !== undefined) it('has the runs of a job in its stream', () => checkJobStream(node(), runs));
  // This comes last, because it changes the resources.
  if (undo !== undefined) it('has the discarded data that a rollback restores', () => checkRollback(node(), undo));
}

function itHasResources(written: WrittenPlant, open: () => OpenedPlant): void {
  it('has the same resources, and all of them run', async () => {
    const { plant } = open();
    const { documents, history } = written.resources;
    const found = await describeResources(plant.b);
    assertAsRecorded(
      found.documents.filter(({ id }) => documents.some((one) => one.id === id)),
      documents,
    );
    assertAsRecorded(
      found.history.filter(({ revision }) => revision <= written.revision),
      history,
    );
    const readStates = async () => (await plant.a.resources.status()).flatMap((report) => report.resources);
    // A history reports a failure until each of its streams has a leader again.
    await eventually(
      'no running resource is in trouble',
      async () => (await readStates()).every(({ running }) => running !== true),
      60_000,
    );
    const states = await readStates();
    assert.deepEqual(
      states.filter(({ state }) => state !== 'ready'),
      [],
    );
    assert.deepEqual(new Set(states.map(({ id }) => id)), new Set(found.documents.map(({ id }) => id)));
    assert.deepEqual(await plant.apply(plant.b), []);
    assert.deepEqual(plant.limits.at(-1), { ordersMax: 20, snake_case: 'kept', after: '30s' });
  });

  it('treats a stored account key that resembles a placeholder as a literal', async () => {
    const { plant, today } = open();
    const logIn = (key: string): Promise<number> => logInAccount(today, plant.b, `admin:${key}`);
    assert.deepEqual([await logIn(literalKey), await logIn(variable)], [200, 401]);
  });
}

function itHasStreams(written: WrittenPlant, open: () => OpenedPlant): void {
  it('has the same streams, which programs define again without a conflict', async () => {
    const { plant } = open();
    for (const [name, definition] of Object.entries(definitions)) await plant.b.streams.define(name, definition);
    // A stream shows no id until its leader serves it again.
    await eventually('each stream has a leader', async () =>
      (await plant.a.streams.list()).every(({ available }) => available),
    );
    assertAsRecorded(await describeStreams(plant.a), written.streams);
    for (const name of ['plain', 'orders', 'payments']) {
      assert.deepEqual(await readValues(plant.b, name), ['first', order, 'third']);
      const stream = await plant.a.streams.open(name);
      const { sequence, repeated } = await stream.append('again', { id: 'order 2' });
      assert.deepEqual({ sequence, repeated }, { sequence: 2, repeated: true });
    }
  });

  it('lets consumers resume at their positions', async () => {
    const { plant } = open();
    for (const name of ['plain', 'orders', 'payments']) {
      const consumer = (await plant.b.streams.open(name)).consumer('billing', {
        ackWaitMs: 20_000,
        retry: { attempts: 7 },
      });
      for await (const { sequence, key, headers } of consumer) {
        assert.deepEqual([sequence, key, headers['origin']], [2, 'k', 'shop']);
        break;
      }
    }
  });

  it('has the queue of a paused bridge', async () => {
    const { plant } = open();
    assert.equal((await plant.a.bridges.info('cloud')).state, 'paused');
    await plant.a.bridges.resume('cloud');
    const listSent = () => plant.delivered.filter((value) => typeof value === 'string');
    await eventually('the bridge delivers', () => listSent().length >= 2);
    assert.deepEqual(listSent(), ['one', 'two']);
  });

  it('lets an edge send its queued records, without duplicates', async () => {
    const { plant, today } = open();
    await plant.startEdge(today, plant.a.address);
    await eventually('the hub has the record', async () => (await readValues(plant.a, 'halls')).includes('kept'));
    assert.deepEqual(await readValues(plant.a, 'halls'), ['sent', 'kept']);
  });
}

function itHasState(written: WrittenPlant, open: () => OpenedPlant): void {
  it('has objects and shared data', async () => {
    const { plant } = open();
    const { objects, shared } = plant.b;
    for (const key of orderKeys) assert.equal(await objects.get('order', key)['pay']?.(1), 31);
    assert.deepEqual(await shared.map('prices').entries(), new Map([['pump', { euro: 12 }]]));
    assert.equal(await shared.counter('visits').get(), 5);
    assert.deepEqual(await shared.set('sites').values(), ['north']);
    assert.deepEqual([await shared.queue('work').take(), await shared.queue('work').take()], ['one', 'two']);
  });

  it('has keys, locks and jobs of the registry', async () => {
    const { plant } = open();
    const { registry, jobs } = plant.b;
    assertAsRecorded(await registry.get('/plant/owner'), written.entry);
    const lock = await registry.lock('door');
    assert.ok(lock.token > written.token, `token ${lock.token} after ${written.token}`);
    await lock.release();
    assertAsRecorded(await jobs.status('report', 'monday'), written.job);
    assert.equal(await jobs.start('report', { id: 'monday' }), false);
    await jobs.define('report', {}, ({ input }) => `today: ${String(input)}`);
    assert.equal((await jobs.wait('report', 'tuesday')).result, 'today: waiting');
  });

  it('has alarms and the state of rules', async () => {
    const { plant, today } = open();
    assertAsRecorded((await today.clusterAlarms(plant.b).list({})).alarms, written.alarms);
    const rise = firstValueFrom(plant.b.bus.observe('/rise/t1'));
    await plant.b.bus.publishConfirmed('/level/t1', 17, handled);
    assert.deepEqual((await rise).value, { by: 7 });
  });
}

function itHasClients(written: WrittenPlant, open: () => OpenedPlant): void {
  it('has MQTT sessions, retained messages and the deny list', async () => {
    const { plant } = open();
    const messages: string[] = [];
    const reader = await plant.connect(session, messages);
    await eventually('the queued message arrives', () => messages.length === 1);
    await (await plant.connect({})).publishAsync('news/2', 'fresh', { qos: 1 });
    await eventually('the subscription still holds', () => messages.length === 2);
    await reader.subscribeAsync('state/#', { qos: 1 });
    await eventually('the retained message arrives', () => messages.length === 3);
    assert.deepEqual(messages, ['news/1 queued', 'news/2 fresh', 'state/door open']);
    await assert.rejects(plant.connect({ clientId: 'thief' }), /refused/);
  });

  it('has devices with their values and stored commands', async () => {
    const { plant } = open();
    const { devices } = plant.b;
    const { labels, settings, secretNames, kept } = await devices.get('boiler/b1');
    assertAsRecorded({ labels, settings, secretNames, kept }, written.device);
    assert.equal(kept?.length, 1);
    assert.deepEqual((await devices.read('boiler/b2')).properties, { temperature: 61 });
  });
}

/** Fills a plant with a release, makes a backup, and stops it. */
export async function writePlant(site: Site): Promise<WrittenPlant> {
  const { product: old, folder } = site;
  using chat = await startChatServer();
  const plant = new Plant(old, old, join(folder, 'stopped'), voterPort);
  try {
    await plant.start();
    const { a, b } = plant;
    const text = `{ kind: config, name: limits, value: 1 }\n---\nkind: account\nname: admin\nkey: $${literalKey}\nmanage: ['*']`;
    await a.resources.apply([{ file: 'first.yaml', text }]);
    const basics = await writeBasics(plant, old);
    const fleet = await writeFleet(plant);
    const runs = await writeJobStream(b);
    const undo = await writeDiscardedData(b);
    const services = await writeServices(plant, old, chat);
    const { revision } = services;
    const described = { resources: await describeResources(a), streams: await describeStreams(a) };
    await site.run('backup', join(folder, 'backup'), '--node', a.address);
    cpSync(join(folder, 'stopped/hall1'), join(folder, 'backup/hall1'), { recursive: true });
    return { voterPort, revision, ...described, ...basics, fleet, runs, undo, services };
  } finally {
    await plant.stop();
  }
}

async function writeBasics(plant: Plant, old: Product) {
  const { a, b } = plant;
  await plant.apply(a);
  await writeStreams(plant, old);
  await writeShared(b);
  const written = { ...(await writeRegistry(b)), ...(await writeClients(plant, old)), ...(await writeRules(b, old)) };
  await a.bridges.pause('cloud');
  for (const value of ['one', 'two']) await a.bridges.send('cloud', '/cloud/up', value);
  return written;
}

async function writeStreams(plant: Plant, old: Product): Promise<void> {
  const { a, b } = plant;
  for (const [name, definition] of Object.entries(definitions)) await a.streams.define(name, definition);
  for (const name of ['plain', 'orders', 'payments']) {
    const stream = await b.streams.open(name);
    await stream.append('first');
    await stream.append(order, { id: 'order 2', key: 'k', headers: { origin: 'shop' } });
    await stream.append('third');
    const options = { ackWaitMs: 20_000, attemptsMax: 7, inFlightMax: 1 };
    for await (const delivery of stream.consumer('billing', options)) {
      await delivery.done();
      break;
    }
  }
  const connected = await plant.startEdge(old, a.address);
  await (await connected.streams.define('hall')).append('sent');
  await eventually('the hub has the record', async () => (await readValues(a, 'halls')).length === 1);
  await connected.stop();
  // Nothing listens on the earlier address of the edge, so it finds no hub there.
  const alone = await plant.startEdge(old, connected.address);
  await (await alone.streams.define('hall')).append('kept');
  await alone.stop();
}

async function writeShared({ objects, shared }: ClusterNode): Promise<void> {
  for (const key of orderKeys) await objects.get('order', key)['pay']?.(30);
  await shared.map('prices').set('pump', { euro: 12 }, { ttlMs: 3_600_000 });
  await shared.counter('visits').add(5);
  await shared.set('sites').add('north');
  for (const value of ['one', 'two']) await shared.queue('work').push(value);
}

async function writeRegistry({ registry, jobs }: ClusterNode) {
  await registry.put('/plant/owner', 'anna');
  const lock = await registry.lock('door');
  await lock.release();
  const defined = await jobs.define('report', {}, ({ input }) => `old: ${String(input)}`);
  await jobs.start('report', { id: 'monday', input: 'done' });
  await jobs.wait('report', 'monday');
  await defined.stop();
  await jobs.start('report', { id: 'tuesday', input: 'waiting' });
  return { entry: await registry.get('/plant/owner'), token: lock.token, job: await jobs.status('report', 'monday') };
}

async function writeClients(plant: Plant, old: Product) {
  const reader = await plant.connect(session);
  await reader.subscribeAsync('news/#', { qos: 1 });
  await reader.endAsync();
  const writer = await plant.connect({});
  await writer.publishAsync('news/1', 'queued', { qos: 1 });
  await writer.publishAsync('state/door', 'open', { qos: 1, retain: true });
  await writer.publishAsync('boiler/b2/report', '{"temperature":61}', { qos: 1 });
  const { devices } = plant.b;
  await eventually('the value is known', async () => 'temperature' in (await devices.read('boiler/b2')).properties);
  await writer.endAsync();
  await eventually('the device has left', async () => (await devices.get('boiler/b2')).state === 'offline');
  const denied = await old.run('client', 'deny', 'thief', '--reason', 'stolen', '--node', plant.a.address);
  assert.equal(denied.exitCode, 0, denied.errors);
  await devices.put('boiler/b1', { labels: { site: 'north' }, settings: { limit: 80 }, secrets: { password: 'p' } });
  await devices.command('boiler/b1', 'fan', { on: true }, { ifOffline: 'keep' });
  const { labels, settings, secretNames, kept } = await devices.get('boiler/b1');
  return { device: { labels, settings, secretNames, kept } };
}

async function writeRules(node: ClusterNode, old: Product) {
  const alarms = old.clusterAlarms(node);
  await node.bus.publishConfirmed('/level/t1', 10, handled);
  for (const boiler of ['b1', 'b2']) await node.bus.publishConfirmed(`/heat/${boiler}`, 90, handled);
  await eventually('both alarms are raised', async () => (await alarms.list({})).alarms.length === 2);
  await alarms.acknowledge({ rule: 'hot', key: 'b1', by: 'anna' });
  return { alarms: (await alarms.list({})).alarms };
}

async function describeResources({ resources }: ClusterNode) {
  return { documents: await resources.get(), history: await resources.history() };
}

async function describeStreams({ streams }: ClusterNode): Promise<unknown> {
  return Object.fromEntries((await streams.list()).map(({ name, id, definition }) => [name, { id, definition }]));
}

/**
 * Each release writes data of every kind, and makes a backup of it. Today opens both, and finds everything. A release that has the option
 * writes with `copies: 3`, and its running cluster is also upgraded node by node.
 */
import assert from 'node:assert/strict';
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { firstValueFrom } from 'rxjs';
import type { ClusterNode } from '../../src/index.ts';
import { eventually } from '../integration/process-fixture.ts';
import {
  earlyRelease,
  recordedReleases,
  releasesWithCopies,
  releasesWithPartitions,
  releasesWithUndo,
  selectBuilds,
  todayFolder,
} from './history.ts';
import { buildRelease, needRelease } from './old-release.ts';
import { checkFleet, writeFleet } from './fleet-data.ts';
import { checkJobStream, writeJobStream } from './job-stream-data.ts';
import { definitions, drawVoterPort, Plant, readValues } from './plant.ts';
import { loadPackage, loadSources, type Product } from './product.ts';
import { ServiceData } from './service-data.ts';
import { checkRollback, discardingResourceCount, writeDiscardedData } from './undo-data.ts';

/** The key of an account. It looks like a placeholder, but 23bcc59 took it as it is. Later releases need `$${` for that. */
const literalKey = '${ADMIN_PASSWORD}';
const handled = { level: 'handled' } as const;
const session = { clientId: 'reader', clean: false } as const;
const order = { text: 'größe', bytes: Uint8Array.of(1, 2), list: [1.5, null] };

for (const release of selectBuilds(recordedReleases)) {
  describe(`data directories of ${release}`, function dataFolders() {
    this.timeout(300_000);
    const voterPort = releasesWithCopies.includes(release) ? drawVoterPort() : undefined;
    const hasUndo = releasesWithUndo.includes(release);
    let folder: string | undefined;
    let written: Written;
    let services: ServiceData | undefined;
    let old: Product;
    let today: Product;

    before(async function write() {
      needRelease(this, release);
      folder = mkdtempSync(join(tmpdir(), 'scalebus-data-'));
      old = await loadPackage(buildRelease(release));
      if (releasesWithPartitions.includes(release)) services = await ServiceData.start();
      const key = release === earlyRelease ? literalKey : `$${literalKey}`;
      written = await writeEverything(old, folder, { key, voterPort, services, hasUndo });
      today = await loadSources(todayFolder);
    });
    after(() => {
      services?.stop();
      if (folder !== undefined) rmSync(folder, { recursive: true });
    });

    if (release === earlyRelease) {
      it('run in that release from their backup, as after a downgrade', async () => {
        const data = join(written.folder, 'downgraded');
        cpSync(join(written.folder, 'backup'), data, { recursive: true });
        const plant = new Plant(old, old, data);
        try {
          await plant.start();
          await plant.a.resources.wait(written.revision, 60_000);
          assert.deepEqual(await describeResources(plant.b), written.resources);
        } finally {
          await plant.stop();
        }
      });
    }

    // A backup shows running nodes, as the folders do after a crash.
    const kinds = { stopped: 'after a stop', backup: 'from a backup', running: 'after an upgrade node by node' };
    for (const [kind, title] of Object.entries(kinds)) {
      if (kind === 'running' && voterPort === undefined) continue;
      describe(title, () => {
        let plant: Plant;

        before(async () => {
          const product = kind === 'running' ? old : today;
          plant = new Plant(product, product, join(written.folder, kind), voterPort);
          await plant.start();
          if (kind === 'running') await upgradeEachNode(plant, today, written.revision);
          services?.forgetMessages();
          await plant.a.resources.wait(written.revision, 60_000);
        });
        after(() => plant.stop());

        it('have the same resources, and all of them run', async () => {
          assert.deepEqual(await describeResources(plant.b), written.resources);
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
          assert.equal(
            new Set(states.map(({ id }) => id)).size,
            (written.fleet === undefined ? 13 : 14) +
              (services?.resourceCount ?? 0) +
              (hasUndo ? discardingResourceCount : 0),
          );
          assert.deepEqual(await plant.apply(plant.b), []);
          assert.deepEqual(plant.limits.at(-1), { ordersMax: 20, snake_case: 'kept', after: '30s' });
        });

        it('have the same streams, which programs define again without a conflict', async () => {
          for (const [name, definition] of Object.entries(definitions)) await plant.b.streams.define(name, definition);
          // A stream shows no id until its leader serves it again.
          await eventually('each stream has a leader', async () =>
            (await plant.a.streams.list()).every(({ available }) => available),
          );
          assert.deepEqual(await describeStreams(plant.a), written.streams);
          for (const name of ['plain', 'orders', 'payments']) {
            assert.deepEqual(await readValues(plant.b, name), ['first', order, 'third']);
            const stream = await plant.a.streams.open(name);
            const { sequence, repeated } = await stream.append('again', { id: 'order 2' });
            assert.deepEqual({ sequence, repeated }, { sequence: 2, repeated: true });
          }
        });

        it('let consumers resume at their positions', async () => {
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

        it('have objects and shared data', async () => {
          const { objects, shared } = plant.b;
          for (const key of orderKeys) assert.equal(await objects.get('order', key)['pay']?.(1), 31);
          assert.deepEqual(await shared.map('prices').entries(), new Map([['pump', { euro: 12 }]]));
          assert.equal(await shared.counter('visits').get(), 5);
          assert.deepEqual(await shared.set('sites').values(), ['north']);
          assert.deepEqual([await shared.queue('work').take(), await shared.queue('work').take()], ['one', 'two']);
        });

        it('have keys, locks and jobs of the registry', async () => {
          const { registry, jobs } = plant.b;
          assert.deepEqual(await registry.get('/plant/owner'), written.entry);
          const lock = await registry.lock('door');
          assert.ok(lock.token > written.token, `token ${lock.token} after ${written.token}`);
          await lock.release();
          assert.deepEqual(await jobs.status('report', 'monday'), written.job);
          assert.equal(await jobs.start('report', { id: 'monday' }), false);
          await jobs.define('report', {}, ({ input }) => `today: ${String(input)}`);
          assert.equal((await jobs.wait('report', 'tuesday')).result, 'today: waiting');
        });

        it('have MQTT sessions, retained messages and the deny list', async () => {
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

        it('have devices with their values and stored commands', async () => {
          const { devices } = plant.b;
          const { labels, settings, secretNames, kept } = await devices.get('boiler/b1');
          assert.deepEqual({ labels, settings, secretNames, kept }, written.device);
          assert.equal(kept?.length, 1);
          assert.deepEqual((await devices.read('boiler/b2')).properties, { temperature: 61 });
        });

        if (voterPort !== undefined) {
          it('have desired state, history, files, rollouts and encrypted secrets', () =>
            checkFleet(plant.b, written.fleet ?? assert.fail()));
        }

        if (releasesWithPartitions.includes(release)) {
          const data = (): ServiceData => services ?? assert.fail();
          it('have a stream with partitions, and each key stays in its partition', () => data().checkStream(plant.b));
          it('have a partitioned history, including its sparse days', () => data().checkHistory(plant.b));
          it('have a delayed run, which still waits', () => data().checkDelayedRun(plant.b));
          it('return the first response for an idempotency key', () => data().checkAnswer(today, plant.b));
          it('have the value of the last acknowledged report', () => data().checkLatestValue(plant.b));
          it('have the audit log', () => data().checkAudit(today, plant.b));
          // A running node stores its counts only once a minute, so the backup may lack them.
          if (kind !== 'backup') it('have the usage of a tenant', () => data().checkUsage(today, plant.b));
          it('send the queued messages of a receiver and of a rule', () => data().checkMessages());
        }

        it('have alarms and the state of rules', async () => {
          assert.deepEqual((await today.clusterAlarms(plant.b).list({})).alarms, written.alarms);
          const rise = firstValueFrom(plant.b.bus.observe('/rise/t1'));
          await plant.b.bus.publishConfirmed('/level/t1', 17, handled);
          assert.deepEqual((await rise).value, { by: 7 });
        });

        it('have the queue of a paused bridge', async () => {
          assert.equal((await plant.a.bridges.info('cloud')).state, 'paused');
          await plant.a.bridges.resume('cloud');
          await eventually('the bridge delivers', () => plant.delivered.length >= 2);
          assert.deepEqual(plant.delivered, ['one', 'two']);
        });

        it('let an edge send its queued records, without duplicates', async () => {
          await plant.startEdge(today, plant.a.address);
          await eventually('the hub has the record', async () => (await readValues(plant.a, 'halls')).includes('kept'));
          assert.deepEqual(await readValues(plant.a, 'halls'), ['sent', 'kept']);
        });

        it('treat a stored account key that resembles a placeholder as a literal', async () => {
          const server = today.createConsole(plant.b, { listen: '127.0.0.1:0', accounts: true });
          await server.start();
          const login = async (key: string): Promise<number> => {
            const headers = { authorization: `Basic ${btoa(`admin:${key}`)}` };
            return (await fetch(`${server.url}api/members`, { headers })).status;
          };
          assert.deepEqual([await login(literalKey), await login(variable)], [200, 401]);
        });

        if (hasUndo) {
          it('have the runs of a job in its stream', () => checkJobStream(plant.b, written.runs ?? assert.fail()));
          // This comes last, because it changes the resources.
          it('have the discarded data that a rollback restores', () =>
            checkRollback(plant.b, written.undoRevision ?? assert.fail()));
        }
      });
    }

    // The variable is set, so that a reader which resolves the stored text would change the key.
    const variable = 'the value of the variable';
    before(() => void (process.env['ADMIN_PASSWORD'] = variable));
    after(() => {
      delete process.env['ADMIN_PASSWORD'];
    });
  });
}

/** After each step, every node writes to what the others wrote, whichever release it has then. */
async function upgradeEachNode(plant: Plant, today: Product, revision: number): Promise<void> {
  const names = ['c', 'a', 'b'] as const;
  const appended: string[] = [];
  await plant.a.resources.wait(revision, 60_000);
  for (const upgraded of names) {
    await plant.upgrade(upgraded, today);
    for (const name of names) {
      const node = plant.node(name);
      const value = `${name} after ${upgraded}`;
      const count = appended.push(value);
      assert.equal((await (await node.streams.open('steps')).append(value)).sequence, count);
      assert.deepEqual(await readValues(node, 'steps'), appended);
      assert.equal(await node.objects.get('order', 'steps')['pay']?.(1), count);
      assert.equal(await node.shared.counter('steps').add(), count);
      assert.equal(await node.devices.put(`boiler/after-${upgraded}`), name === names[0] ? 'added' : 'unchanged');
      await node.registry.put(`/steps/${count}`, value);
    }
  }
  for (const [at, value] of appended.entries()) {
    assert.equal((await plant.a.registry.get(`/steps/${at + 1}`))?.value, value);
  }
}

/** Enough keys for both nodes to own some. */
const orderKeys = ['1', '2', '3', '4', '5', '6', '7', '8'];

type Written = Awaited<ReturnType<typeof writeEverything>>;

/** What differs between the releases. */
interface Variant {
  readonly key: string;
  readonly voterPort: number | undefined;
  readonly services: ServiceData | undefined;
  readonly hasUndo: boolean;
}

/** Leaves the folders `stopped`, `backup` and `running`, and returns what the old release itself says about their content. */
async function writeEverything(old: Product, folder: string, { key, voterPort, services, hasUndo }: Variant) {
  const plant = new Plant(old, old, join(folder, 'stopped'), voterPort);
  try {
    await plant.start();
    const { a, b } = plant;
    const text = `{ kind: config, name: limits, value: 1 }\n---\nkind: account\nname: admin\nkey: ${key}\nmanage: ['*']`;
    await a.resources.apply([{ file: 'first.yaml', text }]);
    await plant.apply(a);
    await writeStreams(plant, old);
    if (voterPort !== undefined) await a.streams.define('steps');
    await writeShared(b);
    const parts = { ...(await writeRegistry(b)), ...(await writeClients(plant, old)), ...(await writeRules(b, old)) };
    await a.bridges.pause('cloud');
    for (const value of ['one', 'two']) await a.bridges.send('cloud', '/cloud/up', value);
    const fleet = voterPort === undefined ? undefined : await writeFleet(plant);
    const runs = hasUndo ? await writeJobStream(b) : undefined;
    const undoRevision = hasUndo ? await writeDiscardedData(b) : undefined;
    const revision = (await services?.write(plant, old)) ?? fleet?.revision ?? 2;
    const resources = await describeResources(a);
    const written = {
      folder,
      resources,
      revision,
      fleet,
      runs,
      undoRevision,
      streams: await describeStreams(a),
      ...parts,
    };
    const backup = await old.run('backup', join(folder, 'backup'), '--node', a.address);
    assert.equal(backup.exitCode, 0, backup.errors);
    cpSync(join(folder, 'stopped/hall1'), join(folder, 'backup/hall1'), { recursive: true });
    await plant.stop();
    cpSync(join(folder, 'stopped'), join(folder, 'running'), { recursive: true });
    return written;
  } finally {
    await plant.stop();
  }
}

async function writeStreams(plant: Plant, old: Product): Promise<void> {
  const { a, b } = plant;
  for (const [name, definition] of Object.entries(definitions)) await a.streams.define(name, definition);
  for (const name of ['plain', 'orders', 'payments']) {
    const stream = await b.streams.open(name);
    await stream.append('first');
    await stream.append(order, { id: 'order 2', key: 'k', headers: { origin: 'shop' } });
    await stream.append('third');
    const optionsOfOldRelease = { ackWaitMs: 20_000, attemptsMax: 7, inFlightMax: 1 };
    for await (const delivery of stream.consumer('billing', optionsOfOldRelease)) {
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

async function describeResources({ resources }: ClusterNode): Promise<unknown> {
  return { documents: await resources.get(), history: await resources.history() };
}

async function describeStreams({ streams }: ClusterNode): Promise<unknown> {
  return Object.fromEntries((await streams.list()).map(({ name, id, definition }) => [name, { id, definition }]));
}

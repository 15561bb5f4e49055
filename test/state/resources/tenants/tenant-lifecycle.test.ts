import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { type Logger, silentLogger } from '../../../../src/base/logger.ts';
import { textToBytes } from '../../../../src/base/text.ts';
import { filesRef } from '../../../../src/features/files/files-ref.ts';
import { actionServicesOf } from '../../../../src/features/rules/cluster/action-services.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import type { ClusterNode } from '../../../../src/node/cluster-node.ts';
import type { NodeOptions } from '../../../../src/node/options/node-options.ts';
import { resourceContract } from '../../../../src/state/resources/operations.ts';
import type { TenantReport } from '../../../../src/state/resources/tenants/tenant-wires.ts';
import { allRights, key, publish, startBrokers, subscribe, TenantSite } from '../../../cluster/access/tenant-site.ts';

const nodes = ['a', 'b', 'c'];
const stored = { clean: false, properties: { sessionExpiryInterval: 86_400 } };
const lists = [
  'devices',
  'files',
  'retained',
  'clients',
  'streams',
  'alarms',
  'alarms/mutes',
  'rollouts',
  'devices/wanted',
  'readings',
  'tokens',
];
const origins = "allowedOrigins: ['http://chat.test']";
const documentsOf = (tenant: string): string[] => [
  `{ kind: tenant, name: ${tenant}, ${origins} }`,
  `{ kind: account, name: admin, tenant: ${tenant}, ${allRights} }`,
];
const workDocuments = [
  '{ kind: role, name: old, view: [devices] }',
  '{ kind: product, name: old }',
  '{ kind: history, name: all }',
  "{ kind: stream, name: reports, topics: ['/device/*/*/message/**'] }",
  "{ kind: rule, name: hot, from: '/device/boiler/{device}/message/property/report', each: device, alarm: { raise: value.properties.old > 80 } }",
  '{ kind: rule, name: slow, from: /slow, steps: [{ delay: 5s }, { stream: reports }] }',
  "{ kind: receiver, name: chat, webhook: { url: 'http://chat.test/receiver' } }",
  "{ kind: rule, name: tell, from: '/device/boiler/*/message/property/report', notify: { webhook: 'http://chat.test/rule', text: 'it is old' } }",
  "{ kind: rule, name: sum, from: '/device/boiler/{device}/message/property/report', total: { every: 1s, maxAge: -1, properties: { old: { sum: old } } }, alarm: { raise: value.properties.old > 80 } }",
];

/** Answers the webhooks of a node with a failure, so that their messages stay in the queues. */
function failWebhooks(node: ClusterNode, bodies: string[]): void {
  actionServicesOf(node).fetch = async ({ body }) => {
    bodies.push(String(body));
    return { status: 503, body: 'busy' };
  };
}

/** Gives a tenant something of every feature. Each thing has `old` in its name or value. */
async function useEverything(site: TenantSite, tenant: string): Promise<void> {
  const { plant, node } = site;
  const [user, start] = [`admin@${tenant}`, `tenant--${tenant}.`];
  await site.loading(node.files.put(`${start}old.bin`, textToBytes('old firmware')));
  const rollout = '{ kind: rollout, name: old, product: boiler, file: old.bin, version: "2", waves: all, timeout: 1m }';
  const applied = await site.apply(user, ...workDocuments, rollout);
  assert.equal(applied.status, 200, applied.text);
  await plant.pass(4000);
  await site.read(user, 'devices/put', { device: 'boiler/old', entry: { secrets: { password: key } } });
  await site.read(user, 'devices/want', { target: 'site=old', values: { old: 1 } });
  await site.loading(node.devices.command(`${start}pump/old`, 'old', {}, { ifOffline: 'keep', keep: '1d' }));
  const boiler = await site.connect(`${start}boiler/old`, 'boiler/old', stored, 'c:1883');
  await subscribe(boiler, 'boiler/old/command/#');
  await publish(boiler, 'boiler/old/report', '{"old":90,"firmware":"1"}');
  const client = await site.connect(user, 'old', stored, 'b:1883');
  await subscribe(client, 'old/queue');
  await publish(client, 'old/room', 'on', true);
  await publish(client, '$delayed/80000/old/later', 'on');
  await plant.pass(3000);
  await site.read(user, 'alarms/mute', { device: 'boiler/old', for: '1d' });
  await site.read(user, 'tokens/create', { label: 'old', password: key });
  const reports = await plant.settle(node.streams.open(`${start}reports`));
  await plant.settle(reports.consumer('old').acknowledge(1));
}

async function findInfo(site: TenantSite, name: string): Promise<TenantReport> {
  return JSON.parse(await site.read('root', `tenants/info?name=${name}`));
}

async function awaitRemoval(site: TenantSite, name: string): Promise<void> {
  for (let tries = 0; tries < 30 && (await findInfo(site, name)).state === 'removing'; tries += 1) {
    await site.plant.pass(3000);
  }
  assert.deepEqual(await findInfo(site, name), { name, state: 'absent', has: {}, obstacles: [] });
}

/** The places of the registry and of all data folders that name the tenant `acme`. It knows no feature, so it also finds one without a part. */
async function findRemains({ plant }: TenantSite): Promise<readonly string[]> {
  const mark = /tenant--acme\.(?!inbox|commits|young|days|hours)|\$tenant\/acme\/|@acme(?!-)|"tenant":"acme"/;
  const { entries } = await plant.settle(plant.node('a').registry.list('/'));
  const found = entries.filter(({ path, value }) => mark.test(`${path} ${value}`)).map(({ path }) => path);
  for (const name of nodes) {
    const { state, logs } = must(hostOf(plant.node(name)).storage, 'a data folder');
    found.push(...(await plant.settle(logs.list())).filter((log) => mark.test(log)));
    // The audit log belongs to the operator.
    for (const table of [...state.tables()].filter((one) => one !== 'audit-1')) {
      for (const [id, bytes] of state.table(table).entries()) {
        const value = Buffer.from(bytes).toString('latin1');
        if (mark.test(`${table} ${id} ${value}`) && !isNoteOfDeletion(table, value)) {
          found.push(`${name}: ${table} ${id}`);
        }
      }
    }
  }
  return found;
}

/** Such a note keeps an old copy from bringing something back. It has a name and no content. */
function isNoteOfDeletion(table: string, value: string): boolean {
  if (table.endsWith('/devices')) return value.includes('removed') && !/entry\W|claim|activity|kept/.test(value);
  if (table.endsWith('/wanted-state')) return !value.includes('old');
  return table === 'listed removals' || (table === 'alarm-mutes-1' && value.includes('"isEnded":true'));
}

for (const [setup, options] of Object.entries<NodeOptions>({
  'with one replica @slow': { copies: 1 },
  'with three replicas': { copies: 3 },
})) {
  describe(`the lifecycle of a tenant on three nodes ${setup}`, function life() {
    this.timeout(120_000);
    let site: TenantSite;
    let [ofAcme, ofNeighbour]: TenantReport['has'][] = [];
    const posted: string[] = [];
    const restart = async (name: string): Promise<void> => {
      const starting = site.plant.start(name, { registry: site.plant.registry, data: 'data', ...options });
      failWebhooks(site.plant.node(name), posted);
      await startBrokers(site.plant, await site.loading(starting));
      await site.plant.pass(8000);
    };
    const readAll = async (user: string): Promise<string[]> => {
      const found: string[] = [];
      for (const list of lists) if (/\bold\b/.test((await site.ask(user, list)).text)) found.push(list);
      return found;
    };

    // The names of the neighbour and of the operator's things begin like those of the tenant.
    before(async () => {
      site = await TenantSite.start(options, ['b', 'c']);
      for (const name of nodes) failWebhooks(site.plant.node(name), posted);
      await site.plant.apply(
        ...documentsOf('acme'),
        ...documentsOf('acme-2'),
        '{ kind: history, name: tenant--acme }',
        '{ kind: stream, name: acme }',
      );
      await site.plant.pass(6000);
      for (const tenant of ['acme', 'acme-2']) await useEverything(site, tenant);
      await site.read('root', 'devices/put', { device: 'tenant--acme/b.1', entry: {} });
      await site.plant.pass(2000);
      [ofAcme, ofNeighbour] = [(await findInfo(site, 'acme')).has, (await findInfo(site, 'acme-2')).has];
    });

    it('lists all its data, and changes nothing without a confirmation', async () => {
      const report: TenantReport = JSON.parse(await site.read('root', 'tenants/remove', { name: 'acme' }));
      assert.equal(report.state, 'active');
      const expected = {
        'API tokens': 1,
        'days of usage': 1,
        'delayed messages': 1,
        devices: 2,
        'files and uploads': 1,
        'MQTT sessions': 2,
        mutes: 1,
        'queues of messages': 2,
        'resources of the kind rule': 4,
        'retained messages': 1,
        rollouts: 1,
        streams: 1,
        'streams of histories': 5,
        'wanted values of products and labels': 1,
      };
      assert.deepEqual(report.has, { ...report.has, ...expected });
      assert.ok('states of rules' in report.has);
      assert.match(posted.join(), /it is old/);
      assert.deepEqual(await readAll('admin@acme'), lists);
    });

    it('blocks a suspended tenant, also after its file is applied and a node restarts, and resumes it unchanged', async () => {
      const { plant, node } = site;
      const countRecords = async (): Promise<unknown> =>
        (await plant.settle((await plant.settle(node.streams.open('tenant--acme.reports'))).info())).next;
      const [client, live] = [await site.connect('admin@acme', 'now'), await site.follow('admin@acme', 'devices/live')];
      const records = await countRecords();
      const { ticket } = await plant.settle(node.files.sign('tenant--acme.old.bin'));
      const download = async (): Promise<unknown> =>
        plant.settle((await hostOf(node).use(filesRef)).contents.open(ticket, 'boiler'));
      node.bus.publish('/$tenant/acme/slow', 1);
      await plant.pass(200);
      await site.read('root', 'tenants/suspend', { name: 'acme' });
      await plant.apply(`{ kind: tenant, name: acme, ${origins}, quotas: { connectionsMax: 50 } }`);
      node.bus.publish('/$tenant/acme/slow', 2);
      await plant.pass(10_000);
      assert.deepEqual([client.take(), client.closed], [['disconnect 0x87'], true]);
      assert.match(live.join(), /the login has ended/);
      assert.equal(await countRecords(), records);
      assert.match((await site.ask('admin@acme', 'devices')).text, /tenant acme is suspended/);
      await assert.rejects(download(), /suspended/);
      assert.equal((await site.ask('admin@acme-2', 'devices')).status, 200);
      await site.read('root', 'tenants/resume', { name: 'acme' });
      await plant.pass(1000);
      assert.equal(await countRecords(), Number(records) + 1);
      await download();

      await site.read('root', 'tenants/suspend', { name: 'acme' });
      await site.loading(plant.stop('c'));
      await restart('c');
      assert.match(await site.read('root', 'tenants/usage?name=acme'), /"messagesIn":3,/);
      for (const user of ['admin@acme', 'tenant--acme.boiler/old']) {
        assert.equal((await site.greet(user, '', {}, 'c:1883')).take()[0], 'connack 0x87');
      }
      await plant.pass(70_000);
      await site.read('root', 'tenants/resume', { name: 'acme' });
      await plant.pass(3000);
      assert.deepEqual((await findInfo(site, 'acme')).has, ofAcme);
      assert.deepEqual(await readAll('admin@acme'), lists);
      assert.match(await site.read('admin@acme', 'rollouts/status?name=old'), /"state":"running".*"failed":0/);
    });

    it('reserves the name while a node is offline, and continues the removal after a restart', async () => {
      const { plant } = site;
      await site.read('root', 'tenants/suspend', { name: 'acme' });
      plant.kill('c', 'reset');
      await plant.pass(15_000);
      await site.read('root', 'tenants/remove', { name: 'acme', yes: true });
      plant.kill('b', 'reset');
      await restart('b');
      await plant.pass(15_000);
      const { state, obstacles } = await findInfo(site, 'acme');
      assert.equal(state, 'removing');
      assert.match(obstacles.join(), /node c is offline/);
      assert.match(await site.read('root', 'resources/status'), /removal of tenant acme/);
      for (const document of documentsOf('acme')) {
        assert.match((await site.apply('root', document)).text, /is being removed/);
      }
      assert.match((await site.ask('root', 'resources/rollback', {})).text, /is being removed/);
      assert.match((await site.ask('root', 'resources/delete', { ids: ['tenant/acme'] })).text, /is being removed/);
      for (const action of ['resume', 'restore']) {
        assert.match((await site.ask('root', `tenants/${action}`, { name: 'acme' })).text, /is being removed/);
      }
      await restart('c');
      await awaitRemoval(site, 'acme');
    });

    it('removes all data of the tenant, and none of the other tenants', async () => {
      // Placement keeps the answer of a call for up to two minutes, in case the call is repeated.
      await site.plant.pass(125_000);
      assert.deepEqual(await findRemains(site), []);
      assert.deepEqual((await findInfo(site, 'acme-2')).has, ofNeighbour);
      assert.deepEqual(await readAll('admin@acme-2'), lists);
      const streams = (await site.plant.settle(site.node.streams.list())).map(({ name }) => name);
      assert.ok(streams.includes('acme') && streams.includes('history.tenant--acme.inbox'));
      assert.equal(streams.filter((name) => name.startsWith('scalebus-file.')).length, 1);
      assert.equal((await site.plant.settle(site.node.devices.get('tenant--acme/b.1'))).registered, true);
    });

    it('passes no data on to a new tenant of the same name', async () => {
      await site.plant.apply(...documentsOf('acme'));
      for (const list of ['usage', 'audit']) {
        assert.deepEqual(JSON.parse(await site.read('admin@acme', `tenants/${list}`)).rows, []);
      }
      assert.match(await site.read('root', 'audit?search=admin@acme'), /tenant--acme\.hot/);
      assert.equal((await site.apply('admin@acme', ...workDocuments.slice(2))).status, 200);
      await site.plant.pass(6000);
      assert.deepEqual(await readAll('admin@acme'), []);
      assert.match(await site.read('admin@acme', 'alarms/receivers'), /"waiting":0/);
      assert.doesNotMatch(await site.read('admin@acme', 'streams/reports/events'), /\bold\b/);
      assert.notEqual((await site.greet('tenant--acme.boiler/old', '')).take()[0], 'connack 0x0');
    });
  });
}

describe('the data of a tenant whose documents were deleted', () => {
  let site: TenantSite;
  const ids = ['account/tenant--acme.admin', 'tenant/acme'];

  const warnings: string[] = [];
  const listMarkers = (): Promise<readonly string[]> =>
    site.plant.settle(site.node.registry.children('/scalebus/deleted-tenants'));

  beforeEach(async () => {
    warnings.length = 0;
    const logger: Logger = {
      ...silentLogger,
      warn: (text, fields) => void warnings.push(`${text} ${JSON.stringify(fields)}`),
    };
    site = await TenantSite.start({ logger }, ['b']);
    await site.read('admin@acme', 'devices/put', { device: 'boiler/old', entry: {} });
    await site.plant.done(site.plant.resources.delete(ids));
  });

  it('is retained, blocks a new tenant of that name, and comes back after a restore', async () => {
    assert.deepEqual(await findInfo(site, 'acme'), {
      name: 'acme',
      state: 'deleted',
      has: { devices: 1, 'views of the audit log': 1 },
      obstacles: [],
    });
    const refused = await site.apply('root', ...documentsOf('acme'));
    assert.equal(refused.status, 409);
    assert.match(refused.text, /has data \(.*devices.*\).*tenant restore acme.*tenant remove acme/);
    await site.read('root', 'tenants/restore', { name: 'acme' });
    await site.plant.apply(...documentsOf('acme'));
    assert.match(await site.read('admin@acme', 'devices'), /boiler\/old/);

    await site.plant.done(site.plant.resources.delete(ids));
    assert.equal((await site.apply('root', ...documentsOf('acme'))).status, 409);
  });

  it('comes back with a rollback, and blocks a new tenant after a rollback has deleted it', async () => {
    const { plant } = site;
    await plant.done(plant.resources.rollback());
    assert.deepEqual(await listMarkers(), []);
    await plant.done(plant.resources.rollback());
    assert.match((await site.apply('root', ...documentsOf('acme'))).text, /tenant restore acme/);
  });

  it('only causes a warning without a marker, as in a new registry', async () => {
    await site.plant.settle(site.node.registry.delete('/scalebus/deleted-tenants/acme'));
    await site.read('root', 'devices/put', { device: 'tenant--early.boiler/b1', entry: {} });
    await site.plant.apply(...documentsOf('acme'), ...documentsOf('early'), ...documentsOf('empty'));
    assert.match(await site.read('admin@early', 'devices'), /boiler\/b1/);
    const told = warnings.flatMap((line) => /has data.*"tenant":"(\w+)"/.exec(line)?.[1] ?? []);
    assert.deepEqual(told.toSorted(), ['acme', 'early']);
  });

  it('is marked for more tenants than fit into one registry commit @slow', async () => {
    const { plant } = site;
    const names = Array.from({ length: 130 }, (_, at) => `t${at}`);
    await plant.commit(...names.map((name) => `{ kind: tenant, name: ${name} }`));
    await plant.settle(plant.resources.delete(names.map((name) => `tenant/${name}`)));
    assert.deepEqual(await listMarkers(), ['acme', ...names].toSorted());
  });

  it('may be on an offline node, which blocks only the names of deleted tenants @slow', async () => {
    const { plant } = site;
    await plant.apply('{ kind: tenant, name: empty }');
    await plant.done(plant.resources.delete(['tenant/empty']));
    await plant.apply('{ kind: tenant, name: empty }');
    await plant.done(plant.resources.delete(['tenant/empty']));
    plant.kill('b', 'reset');
    await plant.pass(15_000);
    assert.match((await site.apply('root', '{ kind: tenant, name: empty }')).text, /may have data.*node b is offline/);
    assert.equal((await site.apply('root', '{ kind: tenant, name: other }')).status, 200);
  });

  it('can be removed without a node that is declared lost, and no rollback brings its accounts back @slow', async () => {
    const { revision } = must((await site.plant.settle(site.plant.resources.history())).at(0), 'a commit');
    await site.plant.settle(site.plant.node('b').streams.define('tenant--acme.of-b'));
    site.plant.kill('b', 'reset');
    await site.plant.pass(15_000);
    await site.read('root', 'tenants/remove', { name: 'acme', yes: true });
    await site.read('root', 'lose', { node: 'b', yes: true });
    await awaitRemoval(site, 'acme');
    assert.deepEqual(await listMarkers(), []);
    assert.deepEqual((await site.plant.settle(site.plant.resources.rollback(revision))).changes, []);
    await site.plant.apply(...documentsOf('acme'));
  });

  it('is protected from tenants, invalid names, and a `yes` that is not a boolean @slow', async () => {
    for (const action of ['suspend', 'resume', 'restore', 'remove']) {
      assert.equal((await site.ask('admin@zeta', `tenants/${action}`, { name: 'zeta' })).status, 403);
      assert.equal((await site.ask('root', `tenants/${action}`, { name: 'acm' })).status, 404);
      for (const name of ['', '*', 'acme.']) {
        assert.equal((await site.ask('root', `tenants/${action}`, { name })).status, 400);
      }
    }
    await site.relay('root', 'resources/removeTenant', { name: 'acme', yes: 'no' });
    assert.equal((await findInfo(site, 'acme')).state, 'deleted');
    assert.deepEqual(JSON.parse(await site.read('root', 'tenants')), [{ name: 'zeta', state: 'active' }]);
  });
});

describe('the removal of a tenant while no broker runs', () => {
  for (const [what, leave] of Object.entries<(site: TenantSite) => Promise<unknown>>({
    'MQTT sessions': (site) => site.connect('admin@acme', 'old', stored),
    'retained messages': async (site) => publish(await site.connect('admin@acme', 'now'), 'old/room', 'on', true),
    'delayed messages': async (site) => publish(await site.connect('admin@acme', 'now'), '$delayed/80000/old', 'on'),
  })) {
    it(`waits for a broker to remove its ${what}`, async () => {
      const site = await TenantSite.start();
      const { plant } = site;
      await leave(site);
      await site.loading(plant.stop('a'));
      const node = await site.loading(plant.start('a', { registry: plant.registry, data: 'data' }));
      await plant.pass(3000);
      const client = node.rpc.client(resourceContract);
      await site.loading(client.removeTenant({ name: 'acme', yes: true }));
      await plant.pass(20_000);
      const { state, has, obstacles } = await site.loading(client.tenantInfo({ name: 'acme' }));
      assert.deepEqual([state, has[what]], ['removing', 1]);
      assert.match(obstacles.join(), /no MQTT broker runs/);
      await startBrokers(plant, node);
      await plant.pass(30_000);
      assert.equal((await site.loading(client.tenantInfo({ name: 'acme' }))).state, 'absent');
    });
  }
});

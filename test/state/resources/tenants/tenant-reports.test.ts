import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { toWallMs } from '../../../../src/base/clock.ts';
import { textToBytes } from '../../../../src/base/text.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import { usageOf } from '../../../../src/host/node-usage.ts';
import type { AuditReport, QuotaReport, UsageReport } from '../../../../src/state/resources/tenants/tenant-wires.ts';
import { createRow, toDay, type UsageRow } from '../../../../src/state/resources/tenants/usage-days.ts';
import { ledgerOf } from '../../../../src/state/resources/tenants/usage-ledger.ts';
import { makeCommandLine } from '../../../cli/cli-fixture.ts';
import { key, publish, startBrokers, subscribe, TenantSite } from '../../../cluster/access/tenant-site.ts';

const [acme, dayMs] = ['admin@acme', 86_400_000];
let site: TenantSite;
const read = async <Report>(user: string, address: string): Promise<Report> =>
  JSON.parse(await site.read(user, `tenants/${address}`));
const readToday = async (): Promise<UsageRow> => must((await read<UsageReport>(acme, 'usage')).rows.at(-1), 'a row');

async function restart(name: string): Promise<void> {
  const { plant } = site;
  await startBrokers(
    plant,
    await site.loading(plant.start(name, { registry: plant.registry, data: 'data', copies: 1 })),
  );
  await plant.pass(8000);
}

describe('the usage of a tenant on three nodes', () => {
  before(async () => {
    site = await TenantSite.start({}, ['b', 'c']);
    await site.plant.pass(6000);
  });

  it('matches what the clients have counted, across a graceful restart, and reports the node that is down', async () => {
    const counted = { messagesIn: 0, bytesIn: 0, messagesOut: 0, bytesOut: 0, connections: 1 };
    const reader = await site.connect(acme, 'reader');
    await subscribe(reader, 'room/#');
    const send = async (at: string, count: number): Promise<void> => {
      const writer = await site.connect(acme, `writer-${at}`, {}, `${at}:1883`);
      counted.connections += 1;
      for (let index = 1; index <= count; index += 1) {
        await publish(writer, index % 3 === 0 ? 'unread' : 'room/1', 'ä'.repeat(index));
        counted.messagesIn += 1;
        counted.bytesIn += 2 * index;
      }
    };
    await send('b', 7);
    await send('c', 5);
    await publish(await site.connect('admin@zeta', 'other'), 'room/1', 'of zeta');
    await publish(await site.connect('root', 'operator'), 'room/1', 'of nobody');
    await site.loading(site.plant.stop('c'));
    await site.plant.pass(5000);
    assert.deepEqual((await read<UsageReport>(acme, 'usage')).missing, [{ node: 'c', error: 'it is away' }]);
    await restart('c');
    await send('c', 4);
    const body = { topic: '/news', value: 1 };
    await site.read(acme, 'publish', body);
    counted.messagesIn += 1;
    counted.bytesIn += JSON.stringify(body).length;
    for (const packet of reader.packets.filter((one) => one.cmd === 'publish')) {
      counted.messagesOut += 1;
      counted.bytesOut += packet.payload.length;
    }
    assert.equal(counted.messagesOut, 12);
    const { rows, missing } = await read<UsageReport>('root', 'usage');
    assert.deepEqual(missing, []);
    assert.deepEqual(rows[0], { ...rows[0], tenant: 'acme', ...counted });
    assert.deepEqual(
      rows.slice(1).map(({ tenant, bytesIn }) => [tenant, bytesIn]),
      [['zeta', 7]],
    );
  });

  it('stays complete while a drained node is away, and counts nothing twice when it returns', async () => {
    const { messagesIn } = await readToday();
    await site.read('root', 'drain', { node: 'c' });
    await site.loading(site.plant.stop('c'));
    await site.plant.pass(5000);
    assert.deepEqual((await read<UsageReport>(acme, 'usage')).missing, []);
    assert.equal((await readToday()).messagesIn, messagesIn);
    await restart('c');
    assert.equal((await readToday()).messagesIn, messagesIn);
    await site.loading(site.plant.stop('c'));
    assert.deepEqual((await read<UsageReport>(acme, 'usage')).missing, [{ node: 'c', error: 'it is away' }]);
    await restart('c');
  });

  it('loses at most the last minute when a node is killed, and reports a node that is declared lost', async () => {
    await publish(await site.connect(acme, 'late', {}, 'b:1883'), 'unread', 'x');
    const { messagesIn } = await readToday();
    await site.plant.pass(61_000);
    site.plant.kill('b', 'reset');
    await restart('b');
    assert.equal((await readToday()).messagesIn, messagesIn);
    site.plant.kill('b', 'reset');
    await site.plant.pass(15_000);
    await site.read('root', 'lose', { node: 'b', yes: true });
    const { missing, lost } = await read<UsageReport>('root', 'usage');
    assert.deepEqual({ missing, lost }, { missing: [], lost: ['b'] });
  });
});

describe('the hourly sample of a tenant', () => {
  const readSampledBytes = (node: string): number =>
    ledgerOf(hostOf(site.plant.node(node))).read('acme')[0]?.storageBytes ?? 0;
  const passUntilBeforeSample = (leadMs: number): Promise<void> =>
    site.plant.pass(60_000 - (hostOf(site.node).parts.clock.wallMs() % 60_000) - leadMs);

  beforeEach(async () => {
    site = await TenantSite.start();
    const node = await site.plant.add('b', { data: 'data' });
    await site.plant.pass(6000);
    const stream = await site.loading(node.streams.define('tenant--acme.of-b'));
    await site.loading(stream.append('x'.repeat(1000)));
  });

  it('is taken by the next node if the first one ends at that moment', async () => {
    await passUntilBeforeSample(10);
    site.plant.kill('a', 'silent');
    await site.plant.pass(65_000);
    assert.ok(readSampledBytes('b') >= 1000);
  });

  it('is repeated if a node with data was restarting', async () => {
    await passUntilBeforeSample(20_000);
    await site.loading(site.plant.stop('b'));
    await site.plant.pass(25_000);
    await site.plant.add('b', { data: 'data' });
    await site.plant.pass(60_000);
    assert.ok(readSampledBytes('a') >= 1000);
  });

  it('is taken only five times while a node stays away', async () => {
    let searchCount = 0;
    const ledger = ledgerOf(hostOf(site.node));
    const add = ledger.add.bind(ledger);
    ledger.add = (tenant, figures, day) => {
      if (tenant === 'acme' && 'devices' in figures) searchCount += 1;
      add(tenant, figures, day);
    };
    await site.loading(site.plant.stop('b'));
    await site.plant.pass(8 * 60_000);
    assert.equal(searchCount, 5);
  });
});

describe('what a tenant reads about itself', () => {
  beforeEach(async () => {
    site = await TenantSite.start({}, ['b']);
  });

  it('counts each device and stored byte once, and includes its connection time', async () => {
    await site.read(acme, 'devices/put', { device: 'boiler/b1', entry: {} });
    await site.loading(site.node.files.put('tenant--acme.f.bin', new Uint8Array(100_000)));
    await publish(await site.connect(acme, 'one', {}, 'b:1883'), 'room', 'x'.repeat(20_000), true);
    await site.plant.pass(65_000);
    const { devices, storageBytes, connectedSeconds } = await readToday();
    assert.deepEqual([devices, Math.floor(storageBytes / 10_000), connectedSeconds], [1, 12, 65]);
    await site.plant.apply('{ kind: tenant, name: acme, quotas: { connectionsMax: 0 } }');
    const closed = (await readToday()).connectedSeconds;
    await site.plant.pass(5000);
    assert.equal((await readToday()).connectedSeconds, closed);
  });

  it('has a row for each day, of which a node keeps the newest 100 @slow', async () => {
    const host = hostOf(site.node);
    const { clock } = host.parts;
    const [ledger, firstMs, real] = [ledgerOf(host), clock.wallMs(), clock.wallMs.bind(clock)];
    await site.read(acme, 'publish', { topic: '/a', value: 1 });
    for (let day = 1; day <= 102; day += 1) {
      clock.wallMs = () => toWallMs(real() + day * dayMs);
      ledger.save();
      must(usageOf(host).meters.get('acme'), 'a meter').countIn(day);
    }
    ledger.save();
    clock.wallMs = real;
    assert.equal(host.storage?.state.table('tenant-usage-1').size, 101);
    const { rows } = await read<UsageReport>(acme, `usage?from=${toDay(firstMs)}&to=${toDay(firstMs + 3 * dayMs)}`);
    assert.deepEqual(
      rows.map(({ day, bytesIn }) => [day, bytesIn]),
      [2, 3].map((day) => [toDay(firstMs + day * dayMs), day]),
    );
  });

  it('lists its quotas with their usage', async () => {
    await site.plant.apply(
      '{ kind: tenant, name: acme, registeredDevicesMax: 9, quotas: { connectionsMax: 5, messageMax: 1KiB } }',
    );
    await site.read(acme, 'devices/put', { device: 'boiler/b1', entry: {} });
    for (const tenant of ['acme', 'zeta']) {
      await site.loading(site.node.files.put(`tenant--${tenant}.f`, textToBytes('abc')));
    }
    for (const [id, at] of ['a', 'b', 'b'].entries()) await site.connect(acme, `c${id}`, {}, `${at}:1883`);
    assert.deepEqual(
      (await read<QuotaReport>(acme, 'quotas')).rows.map(({ quota, limit, used, node }) => [quota, limit, used, node]),
      [
        ['connectionsMax', 5, 2, 'b'],
        ['messageMax', 1024, undefined, undefined],
        ['streamMax', 2 ** 28, undefined, undefined],
        ['ruleMax', 2 ** 26, undefined, undefined],
        ['registeredDevicesMax', 9, 1, undefined],
        ['fileMax', 2 ** 28, 3, undefined],
      ],
    );
  });

  it('has the audit entries of its own logins, without revisions, also after a restart', async () => {
    for (const user of [acme, 'admin@zeta']) await site.apply(user, `{ kind: role, name: of-${user.slice(6)} }`);
    await site.apply('root', '{ kind: role, name: by-root, tenant: acme }');
    await site.greet(acme, 'wrong', { password: Buffer.from('wrong') }, 'b:1883');
    await site.loading(site.plant.stop('b'));
    await restart('b');
    assert.deepEqual(
      (await read<AuditReport>(acme, 'audit')).rows.map(({ user, action, subject, result }) => [
        user,
        action,
        subject,
        result,
      ]),
      [
        [acme, 'login', 'mqtt', 'unauthorized'],
        [acme, 'resources/apply', 'created role/of-acme', 'done'],
      ],
    );
    assert.deepEqual((await read<AuditReport>(acme, 'audit?search=revision')).rows, []);
    await site.plant.apply(`{ kind: account, name: pia, tenant: acme, key: ${key}, view: [resources] }`);
    assert.equal((await site.ask('pia@acme', 'tenants/audit')).status, 403);
  });

  it('includes nothing of another tenant, and invalid names and days are rejected @slow', async () => {
    for (const list of ['usage', 'quotas', 'audit']) {
      assert.equal((await site.ask(acme, `tenants/${list}?name=zeta`)).status, 403);
      assert.equal((await site.relay(acme, `resources/${list}Here`, { name: 'zeta' })).status, 403);
    }
    assert.equal((await site.relay(acme, 'resources/tenantUsage', { name: 'zeta' })).status, 403);
    assert.equal((await site.relay(acme, 'resources/tenantUsage', {})).status, 200);
    for (const query of ['from=2026-02-30', 'to=today', 'from=2026-02-02&to=2026-02-01', 'name=*', 'tenant=acme']) {
      assert.equal((await site.ask('root', `tenants/usage?${query}`)).status, 400, query);
    }
    assert.equal((await site.ask('root', 'tenants/usage?name=acm')).status, 404);
    assert.equal((await site.ask('root', 'tenants/quotas')).status, 400);
  });
});

describe('the command tenant usage', () => {
  it('prints CSV, and fails after the rows if a node is missing', async () => {
    for (const missing of [[], [{ node: 'c', error: 'it is away' }]]) {
      const { terminal, guest, run } = makeCommandLine();
      const methods = { searchTenants: { kind: 'call', idempotent: true, raw: false } } as const;
      const service = { name: 'scalebus.resources', version: '1.0.0', methods, hash: 7 };
      guest.instances = async () => [{ service, node: 'n1', epoch: 1, id: 'node', tags: {} }];
      guest.invoke = async () => ({ rows: [{ ...createRow('acme', '2026-01-31'), bytesIn: 7 }], missing, lost: [] });
      assert.equal((await run('tenant', 'usage', '--csv')) === 0, missing.length === 0);
      assert.deepEqual(terminal.lines, [
        'tenant,day,messagesIn,bytesIn,messagesOut,bytesOut,connections,connectedSeconds,devices,storageBytes',
        'acme,2026-01-31,0,7,0,0,0,0,0,0',
      ]);
    }
  });
});

describe('the command tenant quotas', () => {
  it('prints each size with its unit', async () => {
    const { terminal, guest, run } = makeCommandLine();
    const methods = { searchTenants: { kind: 'call', idempotent: true, raw: false } } as const;
    const service = { name: 'scalebus.resources', version: '1.0.0', methods, hash: 7 };
    guest.instances = async () => [{ service, node: 'n1', epoch: 1, id: 'node', tags: {} }];
    guest.invoke = async () => ({
      rows: [{ quota: 'fileMax', unit: 'bytes', limit: 2 ** 28, used: 175 }],
      missing: [],
    });
    assert.equal(await run('tenant', 'quotas', 'acme'), 0);
    assert.deepEqual(terminal.lines, ['fileMax               175 bytes of 256MiB']);
  });
});

import assert from 'node:assert/strict';
import type { AlarmPage, Mute } from '../../../src/features/rules/api/rule-state.ts';
import { key, TenantSite } from './tenant-site.ts';

const rule = `kind: rule, name: r, from: '/device/boiler/{device}/x', each: device, alarm: { raise: true }, select: '[settings, labels]'`;
const owners = [
  ['root', ''],
  ['admin@acme', '/$tenant/acme'],
  ['admin@zeta', '/$tenant/zeta'],
] as const;

describe('devices and mutes in the rules of tenants', () => {
  let site: TenantSite;
  const read = async <Answer>(user: string, address: string, body?: object): Promise<Answer> =>
    JSON.parse(await site.read(user, address, body));
  const findMuted = async (): Promise<string[]> =>
    (await read<AlarmPage>('root', 'alarms')).alarms.filter(({ muted }) => muted).map(({ rule: name }) => name);

  before(async () => {
    site = await TenantSite.start();
    await site.plant.apply(
      `{ kind: account, name: north, key: ${key}, manage: [alarms], devices: [site=north, pump/*] }`,
    );
    for (const [user, root] of owners) {
      assert.equal((await site.apply(user, `{ ${rule} }`)).status, 200);
      const entry = { settings: { of: user }, labels: { site: 'north' }, secrets: { password: 'hunter2' } };
      await site.read(user, 'devices/put', { device: 'boiler/b1', entry });
      await site.plant.pass(3000);
      site.node.bus.publish(`${root}/device/boiler/b1/x`, 1);
    }
    await site.plant.pass(3000);
  });

  it('give each rule the device of its own tenant', async () => {
    const { alarms } = await read<AlarmPage>('root', 'alarms');
    assert.deepEqual(
      alarms.map(({ value }) => value),
      owners.map(([of]) => [{ of }, { site: 'north' }]),
    );
  });

  it('delay the events of a tenant that joins large latest values, and keep their order', async () => {
    const from = "'/device/pump/*/message/**'";
    await site.apply(
      'admin@acme',
      `{ kind: rule, name: l, from: ${from}, where: 'has(value.n) && has(latest.a)', select: value.n, to: /out }`,
    );
    await site.plant.pass(3000);
    const got: unknown[] = [];
    site.node.bus.subscribe('/$tenant/acme/out', ({ value }) => void got.push(value));
    const send = (end: string, value: object): unknown =>
      site.node.bus.publish(`/$tenant/acme/device/pump/p/message/${end}`, value);
    send('property/report', { properties: { a: Array.from({ length: 300 }, () => ({})) } });
    await site.plant.pass(1000);
    const numbers = Array.from({ length: 200 }, (_, n) => n);
    for (const n of numbers) send('event/e', { n });
    await site.plant.pass(1);
    assert.ok(got.length < 100, `${got.length} at once`);
    await site.plant.pass(3000);
    assert.deepEqual(got, numbers);
  });

  for (const target of [{ rule: 'r' }, { device: 'boiler/b1' }, { product: 'boiler' }, { label: 'site=north' }]) {
    it(`mute only the alarms of their owner by ${Object.keys(target).join()}`, async () => {
      const own = await read<Mute>('admin@acme', 'alarms/mute', { ...target, for: '1h' });
      assert.deepEqual([{ ...own, ...target }, own.by, await findMuted()], [own, 'admin@acme', ['tenant--acme.r']]);
      assert.deepEqual(await read('admin@zeta', 'alarms/mutes'), []);
      for (const user of ['admin@zeta', 'north']) {
        assert.equal((await site.ask(user, 'alarms/unmute', { id: own.id })).status, 404);
      }
      await site.read('admin@acme', 'alarms/unmute', { id: own.id });
      const { id } = await read<Mute>('root', 'alarms/mute', { ...target, for: '1h' });
      assert.deepEqual([await findMuted(), await read('admin@acme', 'alarms/mutes')], [['r'], []]);
      await site.read('root', 'alarms/unmute', { id });
    });
  }

  it('restrict an account to its devices, including through a command with a login', async () => {
    const cases = [
      [{ rule: 'r' }, 403],
      [{ product: 'boiler' }, 403],
      [{ device: 'boiler/b2' }, 403],
      [{ device: 'tenant--acme.boiler/b1' }, 403],
      [{ label: 'site=south' }, 403],
      [{ rule: 'r', device: 'boiler/b1' }, 200],
      [{ product: 'pump' }, 200],
      [{ label: 'site=north' }, 200],
    ] as const;
    await site.read('root', 'alarms/mute', { product: 'fan', for: '1h' });
    for (const [target, status] of cases) {
      const relayed = await site.relay('north', 'mutes/mute', { ...target, forMs: 60_000, by: 'boss', tenant: 'zeta' });
      const asked = await site.ask('north', 'alarms/mute', { ...target, for: '1h' });
      assert.deepEqual([asked.status, relayed.status], [status, status], JSON.stringify(target));
    }
    await site.relay('admin@acme', 'mutes/mute', { rule: 'r', forMs: 60_000, tenant: 'zeta' });
    assert.deepEqual(
      (await read<Mute[]>('north', 'alarms/mutes')).map(({ by }) => by),
      Array.from({ length: 6 }, () => 'north'),
    );
    assert.deepEqual(await read('admin@zeta', 'alarms/mutes'), []);
    assert.match(await site.read('root', 'audit'), /"alarms\/mute"[^}]*r boiler\/b1/);
  });
});

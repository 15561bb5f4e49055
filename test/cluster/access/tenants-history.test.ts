import assert from 'node:assert/strict';
import { must } from '../../../src/base/assert.ts';
import { toEmbeddedSettings } from '../../../src/features/history/embedded/embedded-settings.ts';
import { findNodeDefinition } from '../../../src/features/history/history-definition.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import { key, publish, TenantSite } from './tenant-site.ts';

const users = { acme: 'admin@acme', zeta: 'admin@zeta', root: 'root' };

describe('the histories of tenants', () => {
  let site: TenantSite;
  const owners = async (user: string, address: string): Promise<readonly string[]> => [
    ...new Set((await site.read(user, address)).match(/of-\w+|tenant--|\$tenant/g)),
  ];

  // All have devices of the same names. Each reading and each alarm holds the name of its owner.
  before(async () => {
    site = await TenantSite.start();
    for (const [owner, user] of Object.entries(users)) {
      const applied = await site.apply(
        user,
        '{ kind: history, name: all }',
        `{ kind: account, name: anna, key: ${key}, view: [devices, alarms], devices: [boiler/b2] }`,
        `{ kind: rule, name: hot, from: '/device/boiler/{device}/message/property/report', each: device, alarm: { raise: "value.properties.by == 'of-${owner}'" } }`,
      );
      assert.equal(applied.status, 200, applied.text);
      await site.plant.pass(3000);
      await publish(await site.connect(user, 'b1'), 'boiler/b1/report', JSON.stringify({ by: `of-${owner}` }));
      const timeMs = site.node.parts.clock.wallMs();
      await site.read(user, 'readings/write', {
        points: [{ device: 'boiler/b3', timeMs, properties: { by: `of-${owner}` } }],
      });
    }
    await site.plant.pass(3000);
  });

  it('return only their own entries, and to an account only those of its devices', async () => {
    for (const address of ['timeline', 'timeline?name=hot', 'timeline?device=boiler/b1&kind=alarm']) {
      assert.deepEqual(await owners(users.acme, address), ['of-acme'], address);
    }
    for (const address of ['timeline', 'timeline?history=all', 'readings', 'readings/query?by=all&aggregate=last']) {
      assert.deepEqual(await owners('anna@acme', address), [], address);
    }
  });

  it('return nothing for the cursor, the history or the device of another tenant', async () => {
    const { next } = JSON.parse(await site.read(users.zeta, 'readings?limit=1'));
    assert.deepEqual(await owners(users.zeta, `readings?after=${next}`), ['of-zeta']);
    for (const query of [`after=${next}`, 'device=tenant--zeta.boiler/b1', 'product=tenant--zeta.boiler']) {
      assert.deepEqual(await owners(users.acme, `readings?${query}`), [], query);
    }
    assert.equal((await site.ask(users.acme, 'readings?history=tenant--zeta.all')).status, 404);
  });

  it('let a tenant correct only its own readings', async () => {
    const all = { from: '0', to: 'now' };
    const foreign = 'tenant--zeta.boiler/b1';
    await site.read(users.acme, 'readings/remove-range', { device: foreign, ...all });
    await site.read(users.acme, 'readings/move', { device: foreign, target: 'boiler/b8' });
    await site.read(users.acme, 'readings/move', { device: 'boiler/b1', target: 'boiler/b9' });
    assert.deepEqual(await owners(users.acme, 'readings?device=boiler/b8'), []);
    assert.deepEqual(await owners(users.acme, 'readings?device=boiler/b9'), ['of-acme']);
    const across = { device: foreign, target: 'boiler/b1' };
    assert.equal((await site.ask(users.root, 'readings/move', across)).status, 400);
    assert.equal(
      await site.read(users.acme, 'readings/remove-range', { device: 'boiler/b9', ...all }),
      '{"readings":1}\n',
    );
    const left: (readonly string[])[] = [];
    for (const user of Object.values(users)) {
      left.push(await owners(user, 'readings?device=boiler/b1&device=boiler/b9'));
    }
    assert.deepEqual(left, [[], ['of-zeta'], ['of-root']]);
  });

  it('let a tenant delete only its own readings', async () => {
    await site.read(users.acme, 'readings/remove', { device: 'tenant--zeta.boiler/b3' });
    await site.read(users.acme, 'devices/remove', { device: 'boiler/b3', history: true });
    const left: (readonly string[])[] = [];
    for (const user of Object.values(users)) left.push(await owners(user, 'readings?device=boiler/b3'));
    assert.deepEqual(left, [[], ['of-zeta'], ['of-root']]);
  });

  it('count a meter whose long integers are written as JSON strings', async () => {
    const nowMs = site.node.parts.clock.wallMs();
    const points = ['18446744073709551610', '18446744073709551615'].map((total, at) => ({
      device: 'meter/m1',
      timeMs: nowMs - 2 + at,
      properties: { total, code: '007' },
    }));
    await site.read(users.acme, 'readings/write', { points });
    const answer = await site.read(users.acme, 'readings/query?product=meter&aggregate=increase&aggregate=last');
    assert.deepEqual(JSON.parse(answer).series, [
      { group: 'meter/m1', property: 'code', values: { increase: [null], last: ['007'] } },
      { group: 'meter/m1', property: 'total', values: { increase: [5], last: ['18446744073709551615'] } },
    ]);
    for (const wrong of [7, [null], [{ device: 'meter/m1', timeMs: nowMs, properties: '18446744073709551615' }]]) {
      assert.equal((await site.ask(users.acme, 'readings/write', { points: wrong })).status, 400);
    }
  });

  it('collect nothing from edges, which would need no permission to send to them', async () => {
    const findEdges = async (name: string): Promise<unknown> => {
      const stream = await site.plant.settle(site.node.streams.open(`history.${name}.inbox`));
      return ((await site.plant.settle(stream.info())).definition.sources ?? []).map(({ edge }) => edge);
    };
    assert.deepEqual([await findEdges('all'), await findEdges('tenant--acme.all')], [['*'], []]);
  });

  it('are limited in number, and share the heap budget of one history', async () => {
    const documents = ['a', 'b', 'c', 'd'].map((name) => `{ kind: history, name: ${name}, products: [${name}] }`);
    assert.match((await site.apply(users.acme, ...documents)).text, /can have 4 histories/);
    const host = hostOf(site.node);
    const readHeap = () => ({ liveBytes: 0, limitBytes: 256 * 2 ** 20 });
    const small: typeof host = Object.create(host, {
      environment: { value: { ...host.environment, readHeap } },
      parts: { value: host.parts },
    });
    const definition = { ...must(findNodeDefinition(true), 'a history'), tenant: 'acme', owns: () => true };
    assert.equal(toEmbeddedSettings(small, definition).sizes?.bufferBytes, 4 * 2 ** 20);
  });

  it('retain the streams of at most 20 deleted histories', async () => {
    const names = Array.from({ length: 19 }, (_, at) => `history.tenant--acme.h${at}.inbox`);
    await site.plant.settle(Promise.all(names.map((name) => site.node.streams.define(name))));
    const tryName = async (user: string, name: string): Promise<boolean> => {
      const { text } = await site.ask(user, 'resources/diff', {
        text: `{ kind: history, name: ${name}, products: p }`,
      });
      return text.includes('the data of 20 histories');
    };
    const refused = [
      await tryName(users.acme, 'new'),
      await tryName(users.acme, 'h1'),
      await tryName(users.zeta, 'new'),
    ];
    assert.deepEqual(refused, [true, false, false]);
  });
});

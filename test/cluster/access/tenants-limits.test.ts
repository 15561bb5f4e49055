import assert from 'node:assert/strict';
import { noQuotas } from '../../../src/cluster/access/machine/quotas.ts';
import { Usage } from '../../../src/cluster/access/usage.ts';
import { readField } from '../../../src/base/errors.ts';
import { toLoginName } from '../../../src/base/tenant-names.ts';
import { UserQuotas } from '../../../src/features/broker/user-quotas.ts';
import { loadDevices } from '../../../src/features/devices/api/directory.ts';
import { message } from '../../features/broker/broker-fixture.ts';
import { Plant } from '../../state/resources/plant.ts';
import { allRights, key, subscribe, TenantSite } from './tenant-site.ts';

describe('a tenant', () => {
  let site: TenantSite;
  before(async () => void (site = await TenantSite.start()));

  const addTenant = (name: string, quotas: string): Promise<void> =>
    site.plant.apply(
      `{ kind: tenant, name: ${name}, quotas: { ${quotas} } }`,
      `{ kind: account, name: admin, tenant: ${name}, ${allRights} }`,
    );

  it('is charged for what was stored before it started on the node', async () => {
    const users = new UserQuotas(new Usage({ clock: site.node.parts.clock }), {
      access: site.node.parts.access,
      verifiesUsers: true,
    });
    users.usage.open(users.payerOf('admin@late', 'late'), 'stored').add('sessions', 1, 0);
    await addTenant('late', 'sessionsMax: 1');
    assert.equal(users.usage.findRefusal(users.payerOf('other@late', 'late'), 'sessions')?.limit, 'sessionsMax');
    // Another login can have a user of the same name.
    assert.deepEqual(users.payerOf('admin@late', undefined).quotas, noQuotas);
  });

  it('gets half of the live responses of a console, however many accounts it creates', async () => {
    await addTenant('viewers', 'sessionsMax: 1');
    await site.plant.apply(
      ...['b', 'c'].map((name) => `{ kind: account, name: ${name}, tenant: viewers, ${allRights} }`),
    );
    for (const user of ['admin@viewers', 'b@viewers']) {
      for (let count = 0; count < 25; count += 1) await site.follow(user, 'live?topic=/door');
    }
    const { status, text } = await site.ask('c@viewers', 'live?topic=/door');
    assert.equal(status, 429);
    assert.match(text, /the tenant has 50 live responses open/);
    await site.follow('admin@acme', 'live?topic=/door');
  });

  it('is charged for the messages that it retains without MQTT', async () => {
    await addTenant('keeper', 'retainedBytesMax: 200');
    for (const topic of ['/mqtt/a', '/mqtt/b']) {
      await site.read('admin@keeper', 'publish', { topic, value: 'x'.repeat(100), headers: { 'mqtt-retain': '1' } });
      await site.plant.pass(100);
    }
    const got = await subscribe(await site.connect('admin@keeper', 'c'), '#');
    assert.deepEqual(
      got.map((text) => text.split(' ')[1]),
      ['1', 'a'],
    );
  });

  it('is charged for the properties of its retained messages', async () => {
    await addTenant('writer', 'retainedBytesMax: 200');
    const client = await site.connect('admin@writer', 'c');
    const long = 'x'.repeat(200);
    const all = [
      { userProperties: { name: long } },
      { userProperties: { [long]: 'value' } },
      { contentType: long },
      { responseTopic: long },
      { correlationData: Buffer.from(long) },
      { contentType: 'short' },
      { userProperties: { '': Array.from(long, () => '') } },
    ];
    for (const [at, properties] of all.entries()) client.send({ ...message(`t${at}`, 'x', 0, true), properties });
    await client.turn(100);
    assert.deepEqual((await subscribe(client, '#')).join().match(/\bt\d/g), ['t5']);
  });

  it('has its devices outside the scope of another account that names the same label', async () => {
    const rights = `key: ${key}, view: [devices], subscribe: ['/**']`;
    await site.plant.apply(
      `{ kind: account, name: north, ${rights}, devices: [site=north] }`,
      `{ kind: account, name: helper, ${rights}, devices: [tenant--zeta.site=north] }`,
      `{ kind: account, name: north, tenant: acme, ${rights}, devices: [site=north] }`,
    );
    for (const [user, device] of [
      ['root', 'lamp/plain'],
      ['admin@acme', 'lamp/acme'],
      ['admin@zeta', 'lamp/zeta'],
    ] as const) {
      await site.read(user, 'devices/put', { device, entry: { labels: { site: 'north' } } });
    }
    await site.plant.pass(1000);
    const list = async (user: string): Promise<unknown> => (await site.read(user, 'devices')).match(/lamp\/\w+/g);
    assert.deepEqual(
      [await list('north'), await list('helper'), await list('north@acme')],
      [['lamp/plain'], ['lamp/zeta'], ['lamp/acme']],
    );
    const may = (user: string, topic: string): boolean =>
      site.node.parts.access.principalOf(user, 'translates-tenants').allows('subscribe', topic);
    assert.deepEqual(
      [may('north', '/device-state/tenant--acme.lamp/acme'), may('north@acme', '/device/lamp/acme/online')],
      [false, true],
    );
  });

  it('has its topics covered by the /** permission of the operator, but not by the pattern /device/**', async () => {
    const [all, devices] = [
      await site.follow('root', 'live?topic=/**'),
      await site.follow('root', 'live?topic=/device/**'),
    ];
    await site.read('admin@acme', 'publish', { topic: '/device/boiler/b1/note', value: 1 });
    await site.plant.pass(1000);
    assert.match(all.join(), /\/\$tenant\/acme\/device\/boiler\/b1\/note/);
    assert.doesNotMatch(devices.join(), /note/);
  });

  it('shows its retained payloads only to accounts that may subscribe to its topics', async () => {
    const rights = `key: ${key}, view: [clients]`;
    await site.plant.apply(
      `{ kind: account, name: plain, ${rights}, subscribe: ['/mqtt/**'] }`,
      `{ kind: account, name: support, ${rights}, subscribe: ['/$tenant/zeta/mqtt/**'] }`,
    );
    await site.read('admin@zeta', 'publish', { topic: '/mqtt/door', value: 'open', headers: { 'mqtt-retain': '1' } });
    await site.plant.pass(500);
    const list = async (user: string, filter: string): Promise<unknown> =>
      (await site.read(user, `retained?filter=${filter}`)).match(/door|payload/g)?.toSorted();
    assert.deepEqual(
      [
        await list('plain', '$tenant/zeta/door'),
        await list('support', '$tenant/zeta/door'),
        await list('admin@zeta', 'door'),
      ],
      [['door'], ['door', 'payload'], ['door', 'payload']],
    );
  });

  for (const tenant of [undefined, 'acme']) {
    for (const way of ['http', 'command'] as const) {
      it(`charges what an account of ${tenant ?? 'no tenant'} retains by ${way} to that account`, async () => {
        const owner = tenant === undefined ? '' : `tenant: ${tenant}, `;
        await site.plant.apply(`{ kind: account, name: ${way}, ${owner}${allRights}, quotas: { retainedMax: 200 } }`);
        const user = toLoginName(tenant, way);
        for (const name of ['a', 'b']) {
          const headers = { 'mqtt-retain': '1', 'mqtt-retainer': 'root' };
          const event = { topic: `/mqtt/${way}/${name}`, value: 'x'.repeat(100), headers };
          const reply = await (way === 'http'
            ? site.ask(user, 'publish', event)
            : site.relay(user, 'node/publish', event));
          assert.equal(reply.status, 200, reply.text);
          await site.plant.pass(100);
        }
        const got = await subscribe(await site.connect(user, way), `${way}/#`);
        assert.deepEqual(
          got.map((text) => text.split(' ')[1]),
          ['1', `${way}/a`],
        );
      });
    }
  }

  it('gets its retained messages, devices and streams back under the same name after tenant restore', async () => {
    const own = await TenantSite.start();
    const { plant } = own;
    await own.apply('admin@acme', '{ kind: stream, name: old, topics: [/a] }');
    await own.read('admin@acme', 'devices/put', { device: 'boiler/b1' });
    await own.read('admin@acme', 'publish', { topic: '/mqtt/kept', value: 1, headers: { 'mqtt-retain': '1' } });
    await plant.done(plant.resources.delete(['tenant/acme', 'account/tenant--acme.admin', 'stream/tenant--acme.old']));
    await plant.pass(2000);
    assert.equal((await own.ask('admin@acme', 'devices')).status, 401);
    await own.read('root', 'tenants/restore', { name: 'acme' });
    await plant.apply('{ kind: tenant, name: acme }', `{ kind: account, name: next, tenant: acme, ${allRights} }`);
    for (const [address, name] of Object.entries({ retained: /"kept"/, devices: /b1/, streams: /"old"/ })) {
      assert.match(await own.read('next@acme', address), name);
    }
  });

  it('has quotas that each node counts independently @slow', async () => {
    const own = await TenantSite.start({}, ['b']);
    await own.plant.apply('{ kind: tenant, name: acme, quotas: { connectionsMax: 1 } }');
    await own.plant.pass(6000);
    for (const node of ['a', 'b']) await own.connect('admin@acme', node, {}, `${node}:1883`);
    assert.deepEqual((await own.greet('admin@acme', 'third')).take(), ['connack 0x97']);
  });

  it('is charged for the streams whose documents were deleted @slow', async () => {
    await addTenant('collector', '');
    const names = Array.from({ length: 200 }, (_, at) => `tenant--collector.s${at}`);
    await site.plant.settle(Promise.all(names.map((name) => site.node.streams.define(name))));
    const isRefused = async (user: string, name: string): Promise<boolean> => {
      const { text } = await site.ask(user, 'resources/diff', { text: `{ kind: stream, name: ${name} }` });
      return text.includes('can have 200 streams');
    };
    assert.equal(await isRefused('admin@collector', 'new'), true);
    assert.deepEqual([await isRefused('admin@collector', 's1'), await isRefused('admin@acme', 'new')], [false, false]);
    await site.read('admin@collector', 'streams/s1/remove', {});
    assert.equal(await isRefused('admin@collector', 'new'), false);
  });

  it('is limited to 4,096 segments in the patterns of a rule or a stream, including alternatives', async () => {
    const toPatterns = (levels: number): string => `["/${'a,b,c,d/'.repeat(4)}${'x/'.repeat(levels - 5)}y"]`;
    for (const start of ['kind: stream, topics', 'kind: rule, to: /out, from']) {
      const diff = async (levels: number): Promise<string> =>
        (await site.ask('admin@acme', 'resources/diff', { text: `{ name: w, ${start}: ${toPatterns(levels)} }` })).text;
      assert.doesNotMatch(await diff(16), /4096 segments/);
      assert.match(await diff(17), /4096 segments/);
    }
  });

  it('is charged for its delayed messages until they are published', async () => {
    await addTenant('waiter', 'retainedBytesMax: 2KiB');
    const [own, other] = [await site.connect('admin@waiter', 'c'), await site.connect('admin@acme', 'c')];
    const delay = async (client: typeof own): Promise<string[]> => {
      client.send(message('$delayed/2/late', 'x', 1));
      await client.turn(100);
      return client.take();
    };
    const answers = [await delay(own), await delay(own), await delay(own), await delay(other)];
    await site.plant.pass(4000);
    assert.deepEqual(
      [...answers, await delay(own)].flat().map((text) => text.includes('0x97')),
      [false, false, true, false, false],
    );
  });

  it('loses the delayed messages of an account that is revoked, and of no other', async () => {
    const names = ['rekeyed', 'promoted', 'other'];
    const account = (name: string, more = ''): string =>
      `{ kind: account, name: ${name}, tenant: acme, key: ${key}, publish: ['/**']${more} }`;
    await site.plant.apply(...names.map((name) => account(name)));
    const reader = await site.connect('admin@acme', 'reader');
    await subscribe(reader, 'revoked/#');
    for (const name of names) {
      (await site.connect(`${name}@acme`, name)).send(message(`$delayed/9/revoked/${name}`, 'x', 1));
    }
    await site.plant.pass(500);
    await site.plant.apply(account('rekeyed').replace(key, `new ${key}`), account('promoted', ", subscribe: ['/a']"));
    await site.plant.pass(10_000);
    assert.deepEqual(
      reader
        .take()
        .join()
        .match(/revoked\/\w+/g),
      ['revoked/promoted', 'revoked/other'],
    );
  });

  it('has a limit on registered devices, which covers concurrent registration and provisioning', async () => {
    const { plant, node } = site;
    await plant.apply(
      '{ kind: tenant, name: small, registeredDevicesMax: 2 }',
      `{ kind: account, name: admin, tenant: small, ${allRights} }`,
      '{ kind: product, name: open, tenant: small, ifUnknown: register }',
    );
    const put = async (id: string, user = 'admin@small'): Promise<number> =>
      (await site.relay(user, 'devices/put', { device: `p/${id}`, entry: { labels: { by: user } } })).status;
    assert.deepEqual([await put('a', 'admin@acme'), await put('a')], [200, 200]);
    const tryPut = (id: string): ReturnType<typeof site.relay> =>
      site.relay('admin@small', 'devices/tryPut', { device: `p/${id}` });
    const trial = await site.read('admin@small', 'devices/try-put', { device: 'p/b' });
    assert.deepEqual(JSON.parse(trial), { result: 'added', changes: [], room: 1 });
    assert.deepEqual(JSON.parse(await site.read('admin@small', 'devices/export')), {
      devices: [{ device: 'p/a', entry: { labels: { by: 'admin@small' } } }],
    });
    const together = ['b', 'c', 'd'].map((id) => node.devices.put(`tenant--small.p/${id}`));
    const results = await plant.settle(Promise.allSettled(together));
    assert.equal(results.filter(({ status }) => status === 'fulfilled').length, 1);
    await plant.pass(20_000);
    await assert.rejects(plant.settle(node.devices.put('tenant--small.p/e')), /registeredDevicesMax/);
    assert.deepEqual([await put('a'), await put('e', 'admin@acme'), await put('e')], [200, 200, 429]);
    assert.deepEqual([(await tryPut('a')).status, (await tryPut('e')).status], [200, 429]);
    const directory = await plant.settle(loadDevices(node));
    const logIn = async (): Promise<string> =>
      (await plant.settle(directory.login({ device: { product: 'tenant--small.open', id: 'x' } }))).verdict;
    assert.equal(await logIn(), 'not-authorized');
    await plant.settle(node.devices.remove('tenant--small.p/a'));
    assert.equal(await logIn(), 'admitted');
  });

  it('has subscriptions and pings counted toward its rate limit', async () => {
    await addTenant('busy', 'messagesPerSecondMax: 10');
    const client = await site.connect('admin@busy', 'c');
    for (let round = 1; round <= 50; round += 1) {
      client.send({ cmd: 'subscribe', messageId: round, subscriptions: [{ topic: 'a', qos: 0 }] });
      client.send({ cmd: 'pingreq' });
    }
    await site.plant.pass(1000);
    const { length } = client.take();
    assert.ok(length >= 15 && length <= 22, `${length} answers in a second`);
  });

  it('is throttled in a flood by a few pauses, not by one per message', async () => {
    await addTenant('loud', 'messagesPerSecondMax: 1000');
    const client = await site.connect('admin@loud', 'c');
    let count = 0;
    site.node.bus.subscribe('/$tenant/loud/mqtt/flood', () => void (count += 1));
    for (let round = 0; round < 2000; round += 1) client.send(message('flood', 'x', 0));
    await site.plant.pass(500);
    assert.ok(count >= 1450 && count <= 1550, `${count} messages in half a second`);
    const pauses = Number(
      /"kind":"throttled","count":(\d+)/.exec(await site.read('admin@loud', 'clients?clientId=c'))?.[1],
    );
    assert.ok(pauses <= 40, `${pauses} pauses`);
  });
});

describe('tenants in a cluster', () => {
  it('register no device beyond their limit while the nodes return from a restart @slow', async () => {
    const plant = new Plant(1, ['a', 'b', 'c']);
    const start = async (name: string): Promise<unknown> => loadDevices(await plant.start(name, options));
    const options = { registry: plant.registry, data: 'data' };
    const put = (id: string): Promise<unknown> =>
      plant.settle(plant.node('a').devices.put(`tenant--small.p/${id}`)).catch((error) => readField(error, 'code'));
    const restart = async (): Promise<void> => {
      for (const name of plant.running) plant.kill(name, 'reset');
      await plant.settle(start('a'));
      await plant.pass(60_000);
    };
    for (const name of ['a', 'b', 'c']) await plant.settle(start(name));
    await plant.pass(10_000);
    await plant.apply('{ kind: tenant, name: small, registeredDevicesMax: 6 }');
    for (let count = 0; count < 6; count += 1) assert.equal(await put(`d${count}`), 'added');
    await plant.pass(10_000);
    await restart();
    const answers = new Set([await put('new')]);
    const returning = Promise.all(['b', 'c'].map(start));
    for (let count = 0; count < 100; count += 1) {
      answers.add(await put(`new${count}`));
      await plant.pass(100);
    }
    await plant.settle(returning);
    assert.deepEqual([...answers], ['unavailable', 'overloaded']);
    await restart();
    await plant.pass(600_000);
    assert.notEqual(await put('late'), 'unavailable');
  });

  it('get an acknowledgement with replication only when their rules have the report @slow', async () => {
    const site = await TenantSite.start({ copies: 3 }, ['b', 'c']);
    const { plant } = site;
    const from = "from: '/device/boiler/{device}/message/property/report'";
    await plant.apply(
      ...['acme', 'zeta'].map((name) => `{ kind: stream, name: out, tenant: ${name}, topics: ['/out/**'] }`),
      `{ kind: rule, name: pass, tenant: acme, nodes: [c], ${from}, to: '/out/{device}', select: { level: value.properties.level } }`,
      `{ kind: rule, name: hot, tenant: zeta, ${from}, each: device, alarm: { raise: value.properties.level > 5 } }`,
    );
    await plant.pass(5000);
    const [own, other] = [await site.connect('admin@acme', 'b1'), await site.connect('admin@zeta', 'b1')];
    await plant.settle(plant.stop('c'));
    await plant.pass(3000);
    for (const client of [own, other]) client.send(message('boiler/b1/report', '{"level":7}', 1));
    await plant.until(() => other.packets.length > 0);
    await plant.pass(2000);
    assert.deepEqual([own.take(), other.take()], [[], ['puback 1 0x0']]);
    await plant.add('c', { data: 'data', copies: 3 });
    await plant.until(() => own.packets.length > 0);
    assert.deepEqual(own.take(), ['puback 1 0x0']);
    const stored = await site.read('admin@acme', 'streams/out/events');
    assert.deepEqual(stored.match(/"topic":"[^"]*"|"level":7/g), ['"topic":"/out/b1"', '"level":7']);
    assert.doesNotMatch(await site.read('admin@zeta', 'streams/out/events'), /level/);
    assert.match(await site.read('admin@zeta', 'alarms'), /"key":"b1"/);
  });
});

import assert from 'node:assert/strict';
import { Caller } from '../../../src/node/logins/caller.ts';
import { operations as ownOperations } from '../../../src/console/operations.ts';
import { toTenantDeps } from '../../../src/features/rules/cluster/tenant-rules.ts';
import type { HttpRequest, RuleServices } from '../../../src/features/rules/api/rule-services.ts';
import { loadDocumentKinds } from '../../../src/cli/file-schemas.ts';
import { loadOperations } from '../../../src/node/all-operations.ts';
import { CancelSource } from '../../../src/base/cancel.ts';
import { must } from '../../../src/base/assert.ts';
import type { RawClient } from '../../features/broker/gateway/mqtt-fixture.ts';
import { allRights, key, publish, subscribe, TenantSite } from './tenant-site.ts';
import { TurnBudget } from '../../../src/base/time/turn-budget.ts';
import { EventMessages } from '../../../src/console/clients/event-messages.ts';
import { SocketFrame } from '../../../src/console/clients/socket-frame.ts';
import { SocketSession } from '../../../src/console/clients/socket-session.ts';
import { usageOf } from '../../../src/host/node-usage.ts';
import { parseYaml } from '../../../src/config/yaml.ts';
import type { ServiceInstance } from '../../../src/cluster/rpc/api.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { readSources } from '../../../src/state/resources/read-sources.ts';

const tenants = ['acme', 'zeta'];
const acme = 'admin@acme';

/** Every operation that a tenant may run. A new one needs a row in the tests below too. */
const openOperations = `
  live tokens/create tokens tokens/revoke password relay node/host node/instances node/subscribe publish request request-all
  resources/apply resources/check resources/diff resources resources/delete resources/status
  tenants/usage tenants/quotas tenants/audit
  streams streams/{stream} streams/{stream}/events streams/{stream}/append streams/{stream}/remove streams/{stream}/reset
  clients clients/kick clients/end-session retained retained/remove
  devices devices/count devices/live devices/get devices/read devices/log devices/history devices/command devices/command-all
  devices/table devices/listeners
  devices/put devices/try-put devices/export devices/kick devices/cancel devices/remove devices/rotate devices/want devices/unwant devices/wanted products products/rotate
  files files/info files/read files/begin files/write files/finish files/abort files/remove files/sign
  readings readings/all readings/query readings/rows readings/write readings/remove readings/remove-range readings/move readings/histories timeline
  rollouts rollouts/status rollouts/devices rollouts/live rollouts/pause rollouts/resume rollouts/cancel rollouts/retry
  rules rules/info rules/pause rules/replay rules/live rules/diff rules/apply rules/try-history rules/fill alarms alarms/acknowledge alarms/clear
  alarms/mute alarms/unmute alarms/mutes alarms/receivers alarms/receivers/test`;

describe('the administrators of tenants', () => {
  let site: TenantSite;
  const boilers = new Map<string, RawClient>();

  // Both tenants and the operator have things of the same names. Each thing holds the name of its owner.
  before(async () => {
    site = await TenantSite.start({ tags: { customer: 'of-root' } });
    for (const owner of [...tenants, 'root']) {
      const user = owner === 'root' ? owner : `admin@${owner}`;
      const applied = await site.apply(
        user,
        `{ kind: product, name: boiler, title: of-${owner} }`,
        `{ kind: role, name: staff, subscribe: [/of-${owner}] }`,
        `{ kind: account, name: anna, key: ${key}, roles: [staff] }`,
        '{ kind: history, name: all }',
        `{ kind: stream, name: reports, topics: ['/device/**', /of-${owner}] }`,
        `{ kind: rule, name: hot, from: '/device/boiler/{device}/message/property/report', each: device, alarm: { raise: "value.properties.by == 'of-${owner}'" } }`,
        `{ kind: rule, name: fan, from: /fan, command: { product: boiler, device: b1, name: of-${owner} } }`,
      );
      assert.equal(applied.status, 200, applied.text);
      await site.plant.pass(3000);
      await site.read(user, 'devices/put', { device: 'boiler/b1', entry: { labels: { by: `of-${owner}` } } });
      await site.read(user, 'devices/want', { target: 'floor=2', values: { by: `of-${owner}` } });
      await site.read(user, 'tokens/create', { label: `of-${owner}`, password: key });
      const client = await site.connect(user, 'b1');
      await subscribe(client, 'boiler/b1/command/#', `of-${owner}`);
      await publish(client, 'boiler/b1/report', JSON.stringify({ by: `of-${owner}` }));
      await publish(client, `kept/of-${owner}`, 'x', true);
      boilers.set(owner, client);
    }
    await site.plant.pass(3000);
  });

  for (const address of [
    'resources',
    'resources?filter=role/staff',
    'products',
    'devices',
    'devices?product=boiler',
    'devices/table',
    'devices/get?device=boiler/b1',
    'devices/read?device=boiler/b1',
    'devices/wanted',
    'devices/history?device=boiler/b1',
    'readings',
    'readings?device=boiler/b1&history=all',
    'readings/query?aggregate=last',
    'readings/rows?aggregate=count&by=label:by',
    'devices/history?device=boiler/b1&stream=reports',
    'streams',
    'streams/reports',
    'streams/reports/events',
    'clients',
    'clients?clientId=b1',
    'retained',
    'rules/info?name=hot&key=b1',
    'alarms',
    'alarms?rule=hot',
    'tokens',
  ]) {
    it(`get only their own data from ${address}`, async () => {
      for (const tenant of tenants) {
        const text = await site.read(`admin@${tenant}`, address);
        assert.deepEqual([...new Set(text.match(/of-\w+/g))], [`of-${tenant}`], text);
        // The id of an alarm has the name of its rule in the cluster.
        assert.doesNotMatch(text.replaceAll(/"(?:id|rule)":"tenant--\w+\.hot/g, ''), /tenant--|\$tenant/);
      }
    });
  }

  it('count and page through only their own data', async () => {
    const read = async (address: string): Promise<Record<string, unknown>> =>
      JSON.parse(await site.read(acme, address));
    assert.deepEqual(await read('devices/count'), { online: 1, offline: 0, silent: 0, unknown: 0 });
    assert.equal((await read('devices/listeners'))['userPrefix'], 'tenant--acme.');
    assert.doesNotMatch(await site.read(acme, 'devices/listeners'), /nodeHost/);
    assert.equal((await read('alarms'))['total'], 1);
    assert.equal((await read('rules?limit=1'))['next'], 'fan');
    const rest = await site.read(acme, 'rules?after=fan');
    assert.deepEqual([rest.match(/"name":"[^"]+"/g), rest.includes('"next"')], [['"name":"hot"'], false]);
    assert.match(await site.read('root', 'devices'), /tenant--acme\.boiler\/b1/);
  });

  it('rotate only the secrets of their own devices and products', async () => {
    const device = 'boiler/b7';
    await site.read('admin@zeta', 'devices/put', { device, entry: { secrets: { password: 'old' } } });
    await site.apply('admin@zeta', '{ kind: product, name: lamp, provisioning: { secret: sixteen-characters } }');
    for (const [address, body] of [
      ['devices/rotate', { device }],
      ['products/rotate', { product: 'lamp' }],
    ] as const) {
      const foreign = await site.ask(acme, address, body);
      assert.deepEqual([foreign.status, foreign.text.includes('tenant--')], [404, false]);
      assert.match(await site.read('admin@zeta', address, body), /oldUntilMs/);
    }
    await site.read('admin@zeta', 'devices/remove', { device });
    await site.read('admin@zeta', 'resources/delete', { ids: ['product/lamp'] });
  });

  it('get the same error for an object of another tenant as for one that does not exist', async () => {
    for (const [address, field] of [
      ['rules/pause', 'name'],
      ['rules/replay', 'alone'],
      ['streams/NAME/remove', 'none'],
      ['resources/delete', 'ids'],
    ] as const) {
      const [foreign, missing] = [await tryName('zeta'), await tryName('none')];
      assert.deepEqual(foreign, missing);
      async function tryName(tenant: string): Promise<string> {
        const name = `tenant--${tenant}.${field === 'none' ? 'reports' : 'hot'}`;
        const body = { name: { name, paused: true }, alone: { name }, ids: { ids: [`rule/${name}`] }, none: {} }[field];
        return JSON.stringify(await site.ask(acme, address.replace('NAME', name), body)).replaceAll(tenant, '');
      }
    }
    await site.read('admin@zeta', 'streams/reports');
  });

  it('cannot widen the scope in the call of a command', async () => {
    for (const input of [{ scope: ['*'] }, { product: 'tenant--zeta.boiler' }, undefined]) {
      const { status, text } = await site.relay(acme, 'devices/list', input);
      assert.equal(status, 200);
      assert.doesNotMatch(Buffer.from(JSON.parse(text).base64, 'base64').toString(), /of-zeta|of-root/);
    }
    const device = { product: 'tenant--zeta.boiler', id: 'b1' };
    assert.equal((await site.relay(acme, 'devices/get', { device })).status, 400);
    assert.equal((await site.relay(acme, 'resources/history', {})).status, 403);
  });

  it('learn only the nodes of a built-in service, and which of them can run a command', async () => {
    const names = new Set(site.node.rpc.instances().map(({ service }) => service.name));
    const tags = new Set<string>();
    for (const service of names) {
      const { text } = await site.relay(acme, 'node/instances', { service });
      const bytes = Buffer.from(JSON.parse(text).base64, 'base64');
      const found = createMsgpackCodec().decode(bytes) as readonly ServiceInstance[];
      assert.deepEqual(
        found.map(({ node, id }) => [node, id]),
        [['a', 'node']],
        service,
      );
      for (const one of found) for (const name of Object.keys(one.tags)) tags.add(name);
    }
    assert.deepEqual([...tags].toSorted(), ['keeps-graces', 'reads-variables', 'removes-history']);
  });

  it('follow only their own rule and devices, and see only their own log of a device', async () => {
    const [rule, states] = [await site.follow(acme, 'rules/live?name=hot'), await site.follow(acme, 'devices/live')];
    for (const [owner, client] of boilers) {
      await publish(client, 'boiler/b1/report', JSON.stringify({ by: `of-${owner}` }));
      await publish(client, `boiler/b1/event/of-${owner}`, '{');
    }
    await site.plant.pass(1000);
    const log = await site.read(acme, 'devices/log?device=boiler/b1');
    for (const text of [rule.join(), log]) assert.deepEqual([...new Set(text.match(/of-\w+/g))], ['of-acme'], text);
    assert.deepEqual(states.join().match(/"device":"[^"]*"/g), ['"device":"boiler/b1"']);
  });

  it('publish and subscribe on their own bus, without traces and broadcasts', async () => {
    const live = await site.follow(acme, 'live?topic=/**');
    for (const user of [acme, 'admin@zeta', 'root']) await site.read(user, 'publish', { topic: '/news', value: user });
    site.node.bus.broadcast('/**', 'to all');
    await site.plant.pass(100);
    assert.deepEqual(live.join().match(/"topic":"[^"]*","value":"[^"]*"/g), ['"topic":"/news","value":"admin@acme"']);
    assert.equal(live.filter((text) => text.includes('"topic"')).length, 1);
  });

  async function openBrowser(user: string) {
    const { node } = site;
    const caller = new Caller({ name: user, account: user }, node.parts.access);
    const sent: string[] = [];
    const session = new SocketSession({
      node,
      clock: node.parts.clock,
      operations: (await loadOperations()).filter((entry) => entry.kind === 'operation'),
      audit: { record: () => undefined },
      droppedCounter: { add: () => undefined },
      clientAddress: 'test',
      connectionUsage: usageOf(node).open(caller.principal),
      caller: () => caller,
      send: (message) => void sent.push(typeof message === 'string' ? message : JSON.stringify(message)),
      sendEvent: () => assert.fail('no event has two subscriptions'),
      sendLater: () => assert.fail('no event is long'),
      eventMessages: new EventMessages(node.parts.clock),
      streamItemBudget: new TurnBudget(node.parts.clock, 65_536),
      isFull: () => false,
      canQueueLongMessage: () => true,
    });
    const say = async (message: object): Promise<void> => {
      session.handle(new SocketFrame(JSON.stringify(message)));
      await site.plant.pass(100);
    };
    return { session, say, sent };
  }

  it('are charged for the messages that they retain from the browser client', async () => {
    await site.plant.apply(`{ kind: account, name: page, tenant: acme, ${allRights}, quotas: { retainedMax: 200 } }`);
    const { session, say } = await openBrowser('page@acme');
    const event = { type: 'publish', value: 'x'.repeat(100), headers: { 'mqtt-retain': '1' } };
    await say({ ...event, id: 1, topic: '/mqtt/page/a' });
    await say({ ...event, id: 2, topic: '/mqtt/page/b' });
    session.close();
    const got = await subscribe(await site.connect('page@acme', 'page'), 'page/#');
    assert.deepEqual(
      got.map((text) => text.split(' ')[1]),
      ['1', 'page/a'],
    );
  });

  it('have the same bus in the browser client, and call no service', async () => {
    const { node } = site;
    const { session, say, sent } = await openBrowser(acme);
    const live = await site.follow('admin@zeta', 'live?topic=/page/**');
    await say({ type: 'subscribe', id: 1, topic: '/page/{name}' });
    await say({ type: 'publish', id: 2, topic: '/page/own', value: 1 });
    node.bus.publish('/page/root', 1);
    await say({ type: 'publish', id: 3, topic: '/device/boiler/b1/online', value: { version: 1e300 } });
    await say({ type: 'call', id: 4, service: 'any', method: 'm' });
    session.close();
    assert.deepEqual(sent.join().match(/"topic":"[^"]*"|"name":"\w+"|"code":"\w+"/g), [
      '"topic":"/page/own"',
      '"name":"own"',
      '"code":"unauthorized"',
      '"code":"unauthorized"',
    ]);
    assert.deepEqual(live, []);
  });

  it('have passwords of their own, whether they or the operator wrote the account @slow', async () => {
    const rest = `kind: account, password: ${key}, view: [devices]`;
    await site.loading(site.node.resources.apply([{ file: 'f', text: `{ ${rest}, name: pia, tenant: acme }` }]));
    await site.apply('admin@zeta', `{ ${rest}, name: pia }`);
    for (const tenant of tenants) {
      await site.read(`pia@${tenant}`, 'password', { old: key, password: 'another password' });
      await site.plant.pass(500);
      assert.equal((await site.ask(`pia@${tenant}`, 'products')).status, 401);
    }
    const shown = await site.read(acme, 'resources?filter=account/pia');
    assert.doesNotMatch(shown, /scrypt/);
    assert.equal((await site.apply(acme, JSON.parse(shown).rows[0].text)).status, 200);
  });

  it('store their documents behind a stub', async () => {
    const { drafts } = await readSources(
      [{ file: 'f', text: '{ kind: rule, name: x, from: /**, to: /a }', tenant: 'acme' }],
      String,
    );
    const { source, needs } = must(drafts.get('rule/tenant--acme.x'), 'the rule').resource;
    assert.notEqual([...parseYaml(source)][0]?.findError(), undefined);
    assert.deepEqual(needs, ['tenant/acme']);
  });

  it('store no more in a stream than the operator allows, and have a quota of resources @slow', async () => {
    assert.match(await site.read(acme, 'streams/reports'), /"bytes":268435456/);
    const roles = Array.from({ length: 200 }, (_, number) => `{ kind: role, name: r${number} }`);
    assert.equal((await site.apply(acme, ...roles)).status, 413);
  });

  it('command only their own device, from a rule and from the console', async () => {
    const commands = (): string[][] =>
      [...boilers.values()].map((one) => one.take().map((text) => text.split(' ')[1] ?? ''));
    commands();
    await site.read(acme, 'publish', { topic: '/fan', value: 1 });
    await site.plant.pass(100);
    assert.deepEqual(commands(), [['boiler/b1/command/of-acme'], [], []]);
    const asked = site.ask('admin@zeta', 'devices/command', { device: 'boiler/b1', name: 'stop', timeoutMs: 200 });
    assert.doesNotMatch((await asked).text, /tenant--/);
    await site.ask('root', 'request', { topic: '/device/tenant--acme.boiler/b1/command/stop', timeoutMs: 200 });
    assert.deepEqual(commands(), [[], ['boiler/b1/command/stop'], []]);
  });

  it('have devices that no outsider can impersonate', async () => {
    await publish(must(boilers.get('root'), 'a client'), 'tenant--acme.boiler/b1/report', '{"by":"of-root"}');
    assert.doesNotMatch(await site.read(acme, 'devices/history?device=boiler/b1'), /of-root/);
  });

  it('give a device a login of its own', async () => {
    await site.read(acme, 'devices/put', { device: 'boiler/b2', entry: { secrets: { password: key } } });
    assert.notDeepEqual((await site.greet('tenant--zeta.boiler/b2', 'b2')).take(), ['connack 0x0']);
    const client = await site.connect('tenant--acme.boiler/b2', 'b2');
    assert.deepEqual(await subscribe(client, 'boiler/b1/#'), ['suback 135']);
    await publish(client, 'boiler/b2/report', '{"level":7}');
    await site.plant.pass(2000);
    assert.match(await site.read(acme, 'devices/read?device=boiler/b2'), /"level":7/);
    await site.read(acme, 'devices/remove', { device: 'boiler/b2' });
    await site.plant.until(() => client.closed);
  });

  const rule = (more: string): string => `{ kind: rule, name: r, from: /a, ${more} }`;
  for (const [document, why] of [
    [`{ kind: account, name: x, tenant: zeta, key: ${key} }`, /give acme/],
    [`{ kind: account, name: x@zeta, key: ${key} }`, /without @/],
    [`{ kind: account, name: tenant--zeta.x, key: ${key} }`, /does not begin/],
    ['{ kind: account, name: root, key: !hidden }', /!hidden/],
    ["{ kind: account, name: x, key: '${ACCOUNT_KEY}' }", /variables/],
    [`{ kind: account, name: x, key: ${key}, roles: [tenant--zeta.staff] }`, /no role of another/],
    ['{ kind: product, name: x, login: jetlinks }', /cannot have it/],
    ['{ kind: role, name: x, nodes: [a] }', /selects nodes/],
    ['{ kind: stream, name: x, sources: [{ stream: reports }] }', /only topics/],
    [rule('call: { service: s, method: m }'), /call/],
    [rule('bridge: cloud'), /bridge/],
    [rule('set: { map: m, key: topic }'), /set/],
    [rule('to: /b, with: { m: { map: m, key: topic } }'), /shared maps/],
    [rule(`to: /b, where: "topic.matches('(?=a)')"`), /JavaScript/],
    [rule('to: /b, where: "topic.matches(value.p)"'), /computed/],
    [rule(`to: "/b/{topic.matches('(?=a)')}"`), /JavaScript/],
    [rule(`each: topic, window: 1m, to: /b, select: { a: "key.matches('(?=a)')" }`), /JavaScript/],
  ] as const) {
    it(`cannot apply ${document}`, async () => {
      const { status, text } = await site.apply(acme, document);
      assert.equal(status, 400, text);
      assert.match(text, why);
    });
  }

  it('can apply only the kinds that isolate tenants', async () => {
    const open = [];
    for (const kind of [...(await loadDocumentKinds()).keys(), 'unknown']) {
      const { text } = await site.ask(acme, 'resources/diff', { text: `{ kind: ${kind}, name: x }` });
      if (!text.includes('a kind that a tenant can have')) open.push(kind);
    }
    assert.deepEqual(open.toSorted(), [
      'account',
      'history',
      'product',
      'receiver',
      'role',
      'rollout',
      'rule',
      'stream',
    ]);
  });

  it('are refused by every operation that does not declare how it isolates tenants', async () => {
    const caller = new Caller({ name: acme, account: acme }, site.node.parts.access);
    const open = [];
    for (const one of [...ownOperations, ...(await loadOperations())]) {
      if (one.kind !== 'operation') continue;
      const name = one.http?.replace(/^\w+ \/api\//, '') ?? `${one.wire?.service.name.slice(9)}/${one.wire?.name}`;
      if (one.tenants !== undefined) open.push(name);
      else assert.throws(() => one.checkAccess({}, caller), /the login of a tenant cannot/, name);
    }
    assert.deepEqual(open.toSorted(), openOperations.trim().split(/\s+/).toSorted());
    assert.deepEqual(caller.areas('manage'), [
      'devices',
      'alarms',
      'rules',
      'clients',
      'streams',
      'resources',
      'audit',
      'files',
    ]);
    assert.deepEqual([caller.allows('call', 'any'), caller.allows('edge', acme)], [false, false]);
  });

  it('write and delete only their own history', async () => {
    const points = [
      { device: 'valve/v1', timeMs: Math.floor(site.node.parts.clock.wallMs()), properties: { open: 1 } },
    ];
    for (const user of [acme, 'admin@zeta']) await site.read(user, 'readings/write', { points });
    await site.read(acme, 'readings/remove', { device: 'tenant--zeta.valve/v1' });
    await site.relay(acme, 'history/remove', { device: 'valve/v1', tenant: 'zeta', scope: ['tenant--zeta.*'] });
    assert.deepEqual((await site.read('root', 'readings')).match(/[\w.-]*valve\/v1/g), ['tenant--zeta.valve/v1']);
    assert.match(await site.read('admin@zeta', 'readings?product=valve'), /"valve\/v1"/);
    assert.match(await site.read(acme, 'readings/histories'), /^\[\{"name":"all",[^{]*$/);
    const timeline = await site.read(acme, 'timeline');
    assert.match(timeline, /"boiler\/b1".*"online"/);
    assert.doesNotMatch(timeline, /tenant--|zeta|of-root/);
  });

  it('have no permission at an entry point that does not translate tenant names', () => {
    const { access } = site.node.parts;
    for (const action of ['publish', 'subscribe', 'request', 'follow', 'view', 'edge', 'mqtt-session'] as const) {
      assert.deepEqual(
        [access.principalOf('root').hasAny(action), access.principalOf(acme).hasAny(action)],
        [true, false],
      );
    }
    assert.equal(access.principalOfRoles('x', ['tenant--acme.staff']).hasAny('subscribe'), false);
  });

  it('have rules that reach only the servers that the operator allows', async () => {
    await site.plant.apply(
      "{ kind: tenant, name: web, allowedOrigins: ['https://a.example'] }",
      `{ kind: account, name: x, tenant: web, ${allRights} }`,
    );
    const services = { fetch: async () => ({ status: 200, body: '' }) } as unknown as RuleServices;
    const deps = { ...site.node.parts, bus: site.node.bus, services } as unknown as Parameters<typeof toTenantDeps>[0];
    const own = must(toTenantDeps(deps, 'web', site.node.parts.access).services, 'services');
    const send = (url: string, headers = {}): Promise<unknown> =>
      own.fetch({ url, headers } as HttpRequest, new CancelSource());
    await send('https://A.example:443/hook');
    for (const url of [
      'http://a.example/',
      'https://a.example:8443/',
      'https://a.example.b.example/',
      'https://a.example@b.example/',
    ]) {
      await assert.rejects(send(url), { code: 'unauthorized' });
    }
    await assert.rejects(send('https://a.example/', { host: 'b.example' }), { code: 'unauthorized' });
    await assert.rejects(own.readSecret('env', 'RULE_KEY'), { code: 'unauthorized' });
  });
});

import assert from 'node:assert/strict';
import { Ajv2020 } from 'ajv/dist/2020.js';
import mqtt from 'mqtt';
import { call, type ClusterNode, createMqttBroker, defineService } from '../../../src/index.ts';
import { eventually } from '../process-fixture.ts';
import { type Client, Consoles, key, relayedMembers } from './console-fixture.ts';
import { loadProducts } from '../../../src/features/devices/products/load-products.ts';

interface Operation {
  readonly responses: { readonly 200: { readonly content: Record<string, { readonly schema: object }> } };
}

const rule = 'kind: rule\nname: warm\nnodes: [n0]\nfrom: /heat/{room}\neach: room\nalarm:\n  raise: value > 40\n';

/** Real answers must have no field that the document lacks. */
function closeObjects(_key: string, value: { type?: unknown } | null): unknown {
  return value?.type === 'object' ? { additionalProperties: false, ...value } : value;
}

describe('the OpenAPI document', function document() {
  this.timeout(180_000);
  const consoles = new Consoles();
  const ajv = new Ajv2020({ strict: false, allErrors: true });
  const asked = new Set<string>();
  const faults: string[] = [];
  let paths: Record<string, Record<string, Operation>>;
  let node: ClusterNode;
  let client: Client;
  after(() => consoles.stop());

  /** A parameter of the path gets its own name as its value. `expected` keeps an empty list from passing. */
  async function check(address: string, body?: object, expected = /./, cause?: () => unknown): Promise<void> {
    const [path, plain] = [`/api/${address.split('?')[0]}`, address.replaceAll(/[{}]/g, '')];
    const content = paths[path]?.[body === undefined ? 'get' : 'post']?.responses[200].content ?? {};
    const [type, { schema }] = Object.entries(content)[0] ?? assert.fail(`${path} is not described`);
    const answer =
      type === 'application/json' ? await client.json(plain, body) : (await client.first(plain, body, cause)).data;
    const text = JSON.stringify(answer);
    assert.match(text, expected, `${path}: ${text}`);
    if (!ajv.validate(JSON.parse(JSON.stringify(schema).replaceAll('"#/', '"api#/')), answer)) {
      faults.push(`${path}: ${JSON.stringify(ajv.errors)}`);
    }
    asked.add(path);
  }

  const until = (path: string, text: string): Promise<unknown> =>
    eventually(`${path} has ${text}`, async () => (await (await client.send(path)).text()).includes(text));

  async function checkBus(): Promise<void> {
    node.bus.respond('/ask', () => 1);
    node.bus.subscribe('/a', () => undefined);
    node.rpc.register(defineService('service', { version: '1.0.0', methods: { method: call<unknown, number>() } }), {
      method: () => 7,
    });
    for (const path of ['publish', 'request', 'request-all']) await check(path, { topic: '/ask', value: 1 });
    await check('services/{service}/{method}', {});
    await check('live?topic=/a', undefined, /"n0"/, () => node.bus.publish('/a', 1));
    await node.objects.define('type', { state: { count: 0 }, methods: { method: ({ state }) => (state.count += 1) } });
    await check('objects/{type}/{method}', { key: 'a' });
    await check('edges');
    for (const path of ['objects', 'objects/{type}?key=a', 'explain?topic=/a', 'receivers?topic=/a']) await check(path);
  }

  async function checkResources(): Promise<void> {
    const bridge = `kind: bridge\nname: hook\nnodes: [n0]\nserver: ${client.url}livez\nforwards: [{ from: /a }]`;
    for (const path of ['check', 'diff', 'apply']) await check(`rules/${path}`, { text: rule }, /warm/);
    await check('rules/check', { text: 'name: a' }, /expected/);
    await check('rules/try', { text: rule, events: [{ topic: '/heat/a', value: 50 }] }, /"event"/);
    await check('resources/check', { text: `${bridge}\nnmae: 1` }, /nmae/);
    for (const path of ['test', 'diff', 'apply']) await check(`resources/${path}`, { text: bridge }, /hook/);
    await until('rules', 'warm');
    await check('rules/live?name=warm', undefined, /warm/, () => node.bus.publish('/heat/a', 50));
    await until('alarms', 'warm');
    for (const path of [
      'alarms',
      'rules',
      'rules/info?name=warm&key=a',
      'resources',
      'resources/status',
      'resources/history',
    ]) {
      await check(path, undefined, /warm/);
    }
    for (const path of ['acknowledge', 'clear']) {
      await check(`alarms/${path}`, { rule: 'warm', key: 'a', note: 'seen' });
    }
    await check('resources/apply', {
      text: `{ kind: receiver, name: ops, routes: [], webhook: { url: '${client.url}livez' } }`,
    });
    await until('alarms/receivers', 'ops');
    await check('alarms/receivers', undefined, /ops/);
    await check('alarms/receivers/test', { name: 'ops' }, /isSent/);
    await check('alarms/mute', { rule: 'warm', for: '1h' }, /warm/);
    await check('alarms/mutes', undefined, /warm/);
    const [mute] = await client.json<{ id: string }[]>('alarms/mutes');
    await check('alarms/unmute', { id: mute?.id });
    await check('rules/replay', { name: 'warm' }, /replayed/);
    await check('rules/pause', { name: 'warm', paused: true });
    await until('bridges', '/***');
    for (const path of ['bridges', 'bridges/info?name=hook']) await check(path);
    for (const path of ['pause', 'resume', 'replay', 'skip']) await check(`bridges/${path}`, { name: 'hook' });
    await check('resources/delete', { ids: ['rule/warm'] });
    await check('resources/rollback', {});
    await check('registry/put', { path: '/tariff', value: 'night' });
    await check('registry', undefined, /night/);
    await check('registry/live?afterRevision=1', undefined, /^(?!.*\/resources)/);
    await check('registry/lock', { name: 'first' });
    const { session } = await client.json<{ session: string }>('registry/lock', { name: 'second', sessionMs: 60_000 });
    await check('registry/lock/renew', { name: 'second', session }, /token/);
    await check('registry/unlock', { name: 'second', session });
    await check('registry/export', {}, /\/resources/);
    await check('registry/delete', { path: '/tariff' });
  }

  async function checkDevices(): Promise<void> {
    const broker = createMqttBroker(node, { listen: '127.0.0.1:0', devices: true });
    await broker.start();
    await check('streams/{stream}/define', { definition: { topics: ['/device/**'] } });
    const device = 'room/r1';
    await check('devices/put', { device, entry: { labels: { site: 'north' } } });
    await check('devices/try-put', { device, entry: { disabled: true } }, /disabled/);
    await check('devices/export', undefined, /north/);
    const connection = await mqtt.connectAsync(broker.urls[0] ?? '', { clientId: 'r1', reconnectPeriod: 0 });
    await connection.publishAsync('room/r1/report', '{"heat":1}', { qos: 1 });
    await connection.publishAsync('door/r1', 'open', { qos: 1, retain: true });
    await until(`devices/history?device=${device}`, 'heat');
    for (const path of ['get', 'read', 'log', 'history', 'count']) await check(`devices/${path}?device=${device}`);
    await check('devices/table', undefined, /heat/);
    await check('devices/listeners', undefined, /json/);
    for (const path of ['devices', 'devices/live', 'clients', 'retained']) await check(path, undefined, /r1/);
    await checkHistory(device);
    await checkRollouts();
    await check('devices/kick', { device });
    await check('devices/cancel', { device, id: 'none' });
    await check('devices/put', { device, entry: { secrets: { password: 'old' } } });
    await check('devices/rotate', { device }, /oldUntilMs/);
    await check('resources/apply', {
      text: '{ kind: product, name: new, provisioning: { secret: sixteen-characters } }',
    });
    await check('products/rotate', { product: 'new' }, /oldUntilMs/);
    await until('devices', 'offline');
    await check('devices/command', { device, name: 'stop', ifOffline: 'keep' });
    await check('devices/command-all', { product: 'room', name: 'stop' }, /r1/);
    await check('devices/want', { target: 'site=north', values: { heat: 2 }, tolerance: 1 });
    for (const path of ['wanted', `get?device=${device}`]) await check(`devices/${path}`, undefined, /heat/);
    await check('devices/unwant', { target: 'site=north' });
    await check('devices/remove', { device });
    for (const path of ['kick', 'end-session']) await check(`clients/${path}`, { clientId: 'r1' });
    await check('clients/rebalance', {}, /balanced/);
    await check('retained/remove', { filter: '#' });
    await check('clients/deny', { by: 'client', value: 'r1' });
    await check('clients/denied', undefined, /r1/);
    await check('clients/allow', { by: 'client', value: 'r1' });
    await check('profiles', undefined, /tasmota/);
    await loadProducts(node, [{ file: 'lamp.yaml', text: 'name: lamp\nproperties: { lit: boolean }' }]);
    await check('products', undefined, /lamp.*lit/);
    await check('products/check', { name: 'boiler', text: 'properties: { heat: number }' }, /boiler.*heat/);
  }

  async function checkHistory(device: string): Promise<void> {
    const properties = { heat: 2, mode: 'eco', lit: true };
    await check('readings/write', { points: [{ device, timeMs: Date.now() - 1000, properties }] });
    for (const path of ['', '/query?aggregate=max&aggregate=last&every=10m', '/rows?aggregate=last']) {
      await check(`readings${path}`, undefined, /eco/);
    }
    await check('readings/all', undefined, /completeUntilMs/);
    const past = 'name: past\nfrom: /device/{product}/{device}/message/property/report\n';
    const [alarm, derived] = [
      'each: device\nalarm: { raise: true }',
      'select: { one: 1 }\nto: /history/{product}/{device}',
    ];
    await check('rules/try-history', { text: past + alarm, from: '1h' }, /"edited"/);
    await check('rules/fill', { text: past + derived, from: '1h' }, /"edited"/);
    await check('readings/histories', undefined, /default/);
    await check('timeline', undefined, /online/);
    await check('readings/remove-range', { device, time: '0' });
    await check('readings/move', { device, target: `${device}-new`, dryRun: true });
    await check('readings/remove', { device });
    await check('readings/compact', {}, /default/);
  }

  async function checkRollouts(): Promise<void> {
    const text = "{ kind: rollout, name: two, product: room, file: room.bin, version: '2' }";
    await node.resources.wait((await node.resources.apply([{ file: 'two.yaml', text }])).revision);
    await until('rollouts/devices?name=two', 'r1');
    for (const path of ['', '/status?name=two', '/devices?name=two', '/live?name=two']) {
      await check(`rollouts${path}`, undefined, /room/);
    }
    for (const path of ['pause', 'resume', 'retry', 'cancel']) await check(`rollouts/${path}`, { name: 'two' });
  }

  async function checkJobs(): Promise<void> {
    await node.jobs.define('mail', {}, () => 'sent');
    const run = { name: 'mail', id: 'one' };
    await check('jobs/start', { ...run, input: { to: 'anna' }, delay: '1h' });
    await check(
      'jobs/start-many',
      { name: 'mail', runs: [{ id: 'one' }, { id: 'two', priority: 1, delay: '1h' }] },
      /false,true/,
    );
    await check('jobs', undefined, /mail/);
    await check('jobs/cancel', run);
    await check('jobs/retry', run);
    await until('jobs/info?name=mail&id=one', 'sent');
    await check('jobs/info?name=mail&id=one', undefined, /sent/);
    await check('jobs/runs?name=mail', undefined, /one/);
    await check('jobs/pause', { name: 'mail' });
    await check('jobs/add', { name: 'mail' });
    await check('jobs/cancel-all', { name: 'mail', state: 'waiting' }, /"count":1/);
    await check('jobs/retry-all', { name: 'mail', state: 'cancelled' }, /"count":1/);
    await check('jobs/remove-all', { name: 'mail', state: 'waiting' }, /"count":1/);
    await check('jobs/resume', { name: 'mail' });
  }

  async function checkWorkers(): Promise<void> {
    const group = { group: 'workers', topics: ['/task'], lease: '1s' };
    await check('work/take', group, /attempt/, () => node.bus.publish('/task', 1));
    await check('work/settle', { tasks: [{ id: 'n0/1/1/1/join/workers' }] }, /lost/);
  }

  async function checkStreams(): Promise<void> {
    await check('streams/{stream}/append', { value: 1 });
    for await (const first of (await node.streams.open('stream')).consumer('mail')) {
      await first.done();
      break;
    }
    await check('streams/{stream}/reset', { consumer: 'mail', from: 'start' });
    for (const path of ['streams', 'streams/{stream}', 'streams/{stream}/events']) {
      await check(path, undefined, /device/);
    }
    await check('streams/{stream}/remove', {});
  }

  async function checkFiles(): Promise<void> {
    const name = 'one.bin';
    const begin = async (): Promise<string> => (await client.json<{ upload: string }>('files/begin', { name })).upload;
    await check('files/begin', { name });
    await check('files/abort', { name, upload: await begin() });
    const upload = await begin();
    await check('files/write', { name, upload, offset: 0, base64: 'AQID' });
    await check('files/finish', { name, upload, size: 3 });
    for (const path of ['files', `files/info?name=${name}`]) await check(path, undefined, /one.bin/);
    await check(`files/read?name=${name}`, undefined, /AQID/);
    for (const path of ['sign', 'remove']) await check(`files/${path}`, { name });
  }

  async function checkNodes(): Promise<void> {
    const other = await consoles.startNode({ data: consoles.folder() });
    await eventually('both know each other', () =>
      [node, other].every(({ rpc }) => rpc.instances('scalebus.operations').length === 2),
    );
    await check('bench', { kind: 'events', to: 'n1', durationMs: 20, inFlight: 2 });
    await check('registry/voters/add', { node: 'n1' }, /"n1"/);
    await check('fleet', undefined, /"devices"/);
    await check('fleet/day', undefined, /"devices":\[/);
    for (const path of ['overview', 'members', 'stats', 'services', 'doctor', 'audit', 'registry/voters']) {
      await check(path, undefined, /n1/);
    }
    await check('asyncapi.json');
    await check('log/level', { level: 'debug' }, /n1/);
    await check('log/levels', undefined, /n1/);
    await check('lose', { node: 'gone' }, /gone/);
    await check('registry/voters/remove', { address: other.address }, /^(?!.*"n1")/);
    await check('drain', { node: 'n1' });
    await eventually('the node stops', () => other.state === 'stopped');
  }

  async function checkTenants(): Promise<void> {
    const documents = [
      { kind: 'tenant', name: 'acme', quotas: { connectionsMax: 5 } },
      { kind: 'account', name: 'tom', tenant: 'acme', key, publish: ['/a'] },
    ];
    const text = documents.map((one) => JSON.stringify(one)).join('\n---\n');
    await node.resources.wait((await node.resources.apply([{ file: 'acme.yaml', text }])).revision);
    await client.as('tom@acme').json('publish', { topic: '/a', value: 1 });
    for (const path of ['tenants', 'tenants/info?name=acme', 'tenants/usage', 'tenants/audit?name=acme']) {
      await check(path, undefined, /acme/);
    }
    await check('tenants/quotas?name=acme', undefined, /connectionsMax/);
    for (const action of ['suspend', 'resume', 'remove']) await check(`tenants/${action}`, { name: 'acme' }, /acme/);
    await node.resources.apply([{ file: 'old.yaml', text: '{ kind: tenant, name: old }' }]);
    await node.resources.delete(['tenant/old']);
    await check('tenants/restore', { name: 'old' }, /old/);
  }

  /** From here on the console needs a login. */
  async function checkLogins(): Promise<void> {
    const text = JSON.stringify({ kind: 'account', name: 'anna', key, manage: ['*'] });
    await node.resources.wait((await node.resources.apply([{ file: 'anna.yaml', text }])).revision);
    client = client.as('anna');
    await check('tokens/create', { label: 'script', rights: { view: ['cluster'] } }, /sbt_/);
    await check('tokens', undefined, /script/);
    const [{ id }] = await client.json<[{ id: string }]>('tokens');
    await check('tokens/revoke', { id });
    await check('relay', relayedMembers, /base64/);
    await checkTenants();
    await check('password', { old: key, password: 'another password' });
  }

  it('describes a real response of every route', async () => {
    ({ node, client } = await consoles.start({ registry: true, history: true, data: consoles.folder() }));
    const whole = JSON.parse(await client.text('openapi.json'), closeObjects) as {
      paths: typeof paths;
      components: object;
    };
    paths = whole.paths;
    ajv.addSchema({ components: whole.components }, 'api');
    const steps = [checkBus, checkResources, checkDevices, checkStreams, checkJobs, checkFiles, checkNodes];
    for (const step of [...steps, checkWorkers, checkLogins]) await step();
    assert.deepEqual(faults, []);
    assert.deepEqual([...asked].toSorted(), Object.keys(paths).toSorted());
  });
});

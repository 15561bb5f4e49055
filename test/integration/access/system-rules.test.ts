import assert from 'node:assert/strict';
import { hashSync } from 'bcryptjs';
import type { Role } from '../../../src/cluster/access/options.ts';
import { readField } from '../../../src/base/errors.ts';
import { checkSourceTopics } from '../../../src/features/edge/source-topics.ts';
import { RecordWriter } from '../../../src/io/storage/machine/record-writer.ts';
import type { AlarmPage } from '../../../src/features/rules/api/rule-state.ts';
import { createMqttBroker, startRules } from '../../../src/index.ts';
import { key } from '../console/console-fixture.ts';
import { eventually } from '../process-fixture.ts';
import { codeOf, nextDisconnect, nextMessage } from '../real-brokers.ts';
import { joinTimeoutMs } from '../../patient-join.ts';
import { startEdge } from './account-ways.ts';
import { Site } from './site.ts';
import { tryInOrder } from './way.ts';

describe('the rules for every principal', function suite() {
  this.timeout(60_000);
  let site: Site;
  before(async () => {
    site = new Site();
    await site.start();
  });
  after(() => site.stop());
  const stored = { clean: false, properties: { sessionExpiryInterval: 1000 } };
  const addAccount = async (rights: Role): Promise<string> => {
    const name = site.nextName();
    await site.putAccount(name, rights);
    return name;
  };

  it('still deliver commands to a device when a reader subscribes to its topics', async () => {
    const device = await site.connect({ username: 'b1-hook' });
    await device.subscribeAsync('boiler/b1-hook/command/#', { qos: 1 });
    const reader = await site.connect({ username: await addAccount({ subscribe: ['/mqtt/**'] }) });
    await reader.subscribeAsync(['boiler/b1-hook/#', 'boiler/b1-hook/command/#'], { qos: 1 });
    const got = nextMessage(device);
    await site.node.devices.command('boiler/b1-hook', 'off', undefined, { wait: 'sent' });
    assert.match(await got, /command\/off/);
  });

  it('deliver commands to a device after its first message, even if it may only send events', async () => {
    const rights = { subscribe: ['/mqtt/bell/**'], publish: ['/mqtt/bell/*/event/*'] };
    const bell = await site.connect({ username: await addAccount(rights) });
    await bell.subscribeAsync('bell/b1/command/#', { qos: 1 });
    await bell.publishAsync('bell/b1/event/ring', '', { qos: 1 });
    const got = nextMessage(bell);
    await site.node.devices.command('bell/b1', 'mute', undefined, { wait: 'sent' });
    assert.match(await got, /command\/mute/);
  });

  it('prevent an edge from using system headers and topics', async () => {
    const edge = await startEdge(site, site.nextName(), { call: ['own'], publish: ['/**'] });
    await eventually('the service crosses', () => edge.rpc.instances('own').length > 0);
    assert.equal(await edge.rpc.invoke('own', 'who', null, { headers: { 'scalebus-user': 'anna' } }), 'nobody');
    const send = (topic: string): unknown => edge.bus.publish(topic, 1);
    assert.deepEqual(await tryInOrder(['/audit/own', '/audit/console/x'], send, site.published), [true, false]);
  });

  it('prevent devices and MQTT clients from setting system headers, and reject the key __proto__', async () => {
    const seen: object[] = [];
    const orders: unknown[] = [];
    site.node.bus.subscribe(['/device/pump/h1/message/**', '/mqtt/pump/h1/report'], ({ headers }) => {
      orders.push(headers['scalebus-order']);
      seen.push(Object.keys(headers).filter((name) => !/^mqtt-(?:qos|user-properties)$/.test(name)));
    });
    const client = await site.connect({ username: 'admin' });
    const userProperties = {
      'mqtt-retain': '1',
      'rule-hops': '16',
      'scalebus-user': 'anna',
      'scalebus-order': '1',
      unit: 'bar',
    };
    await client.publishAsync('pump/h1/report', '{}', { qos: 1, properties: { userProperties } });
    // The node gives each report an order of its own.
    assert.deepEqual(seen, [['scalebus-order', 'unit'], ['unit']]);
    assert.equal(orders.includes('1'), false);
    await codeOf(client.publishAsync('pump/h2/report', '{"a":[{"__proto__":1}]}', { qos: 1 }));
    assert.equal(site.published.includes('/device/pump/h2/message/property/report'), false);
  });

  it('do not read an escaped slash as two levels', async () => {
    const client = await site.connect({ username: 'admin' });
    await client.subscribeAsync('hall/#');
    const got = nextMessage(client);
    for (const topic of ['/mqtt/hall/door%2Fset', '/mqtt/hall/light']) site.node.bus.publish(topic, 'x');
    assert.equal(await got, 'hall/light x');
  });

  it('let a hub reject records on topics that its source does not list', () => {
    const check = (topic: string): void => {
      const writer = new RecordWriter(100, 0);
      writer.add({ topic, headers: new Uint8Array(), value: new Uint8Array(1) }, 0);
      const batch = { kind: 'records', first: 1, next: 2, timeMs: 0, life: 1, ...writer.take() } as const;
      const sources = [{ edge: '*', stream: 'readings', topics: ['/device/**'] }];
      checkSourceTopics({ log: 'log', from: 1, next: 2, batches: [batch] }, 'all', sources);
    };
    check('/device/a');
    assert.throws(() => check('/orders/a'), { code: 'unauthorized' });
  });

  it('limit topics and alarms to the devices with a label', async () => {
    const { node } = site;
    await node.devices.put('fan/north', { labels: { site: 'north' } });
    const rule = "{ name: hot, from: '/device/fan/{device}/report', each: device, alarm: { raise: 'true' } }";
    await startRules(node, [site.file('hot.yaml', rule)]);
    const client = site.console.as(await addAccount({ devices: ['site=north'], manage: ['alarms'], publish: ['/**'] }));
    const mayPublish = async (id: string): Promise<boolean> =>
      (await client.status('publish', { topic: `/device/fan/${id}/x` })) === 200;
    await eventually('the label is known', () => mayPublish('north'));
    assert.equal(await mayPublish('south'), false);
    for (const device of ['north', 'south']) {
      node.bus.publish(`/device/fan/${device}/report`, { product: 'fan', device });
    }
    await eventually(
      'both are raised',
      () => site.published.includes('/alarm/hot/south') && site.published.includes('/alarm/hot/north'),
    );
    const { alarms, total } = await client.json<AlarmPage>('alarms');
    assert.deepEqual([alarms.map((alarm) => alarm.key), total], [['north'], 1]);
    assert.equal(await client.status('alarms/clear', { rule: 'hot', key: 'south' }), 404);
    assert.equal(await client.status('alarms/clear', { rule: 'hot', key: 'north' }), 200);
    await node.devices.put('fan/north', { labels: { site: 'south' } });
    await eventually('the label is gone', async () => !(await mayPublish('north')));
  });

  it('let a reader distinguish the log lines of nodes from those of an edge and of the console', async () => {
    const marks = new Map<string, unknown>();
    const subscription = site.node.bus.subscribe('/logging/error/*', ({ value, headers }) => {
      marks.set(String(readField(value, 'text')), [headers['trace-topic'] === '', 'via' in headers]);
    });
    const name = site.nextName();
    const edge = await startEdge(site, name, { publish: ['/logging/**'] });
    const [topic, headers] = ['/logging/error/hub', { 'trace-topic': '' }];
    await site.console.as(name).status('publish', { topic, value: { text: 'console' }, headers });
    await eventually('all lines have come', () => {
      edge.bus.publish(topic, { text: 'edge' }, { headers });
      site.node.parts.logger.error('node');
      return marks.has('edge') && marks.has('node');
    });
    subscription.stop();
    assert.deepEqual(Object.fromEntries(marks), { node: [true, false], edge: [true, true], console: [false, false] });
  });

  it('keep a stored session when its account only gains a permission', async () => {
    const username = await addAccount({ subscribe: ['/mqtt/a'] });
    const first = await site.connect({ username, clientId: username, ...stored });
    await first.subscribeAsync('a', { qos: 1 });
    const disconnected = nextDisconnect(first);
    await site.putAccount(username, { subscribe: ['/mqtt/a', '/mqtt/b'] });
    await disconnected;
    const second = await site.connect({ username, clientId: username, ...stored });
    const got = nextMessage(second);
    site.node.bus.publish('/mqtt/a', 'x', { headers: { 'mqtt-qos': '1' } });
    assert.equal(await got, 'a x');
  });

  it('keep a stored session when the password file gives its user another hash', async () => {
    await site.setInPasswordFile('bea', true);
    const options = { username: 'bea', clientId: 'bea', ...stored };
    const first = await site.connect(options);
    await first.subscribeAsync('boiler/bea/x', { qos: 1 });
    const disconnected = nextDisconnect(first);
    site.file('passwords', `bea:${hashSync(key, 4)}`);
    await site.broker.reload();
    await disconnected;
    const got = nextMessage(await site.connect(options));
    site.node.bus.publish('/mqtt/boiler/bea/x', 'x', { headers: { 'mqtt-qos': '1' } });
    assert.equal(await got, 'boiler/bea/x x');
  });

  it('end only the sessions that have used a removed line of the ACL file', async () => {
    await site.setInPasswordFile('ann', true);
    const setAcl = async (more: string): Promise<void> => {
      site.file('acl', `pattern kept/#\n${more}`);
      await site.broker.reload();
    };
    await setAcl('pattern lost/#');
    for (const clientId of ['kept', 'lost']) {
      const client = await site.connect({ username: 'ann', clientId, ...stored });
      await client.subscribeAsync([`${clientId}/#`, '#'], { qos: 1 });
      await client.endAsync();
    }
    const isTaken = async (clientId: string): Promise<boolean> =>
      (await codeOf(site.connect({ username: 'admin', clientId }))) === 0x85;
    assert.equal(await isTaken('lost'), true);
    await setAcl('');
    assert.deepEqual([await isTaken('kept'), await isTaken('lost')], [true, false]);
  });

  it('end the connections and sessions of a device on every node', async () => {
    const node = site.createNode({ name: 'second', seeds: [site.node.address], joinTimeoutMs });
    await node.start();
    const broker = createMqttBroker(node, { listen: '127.0.0.1:0', slots: 4, logins: [{ kind: 'devices' }] });
    await broker.start();
    await node.devices.put('boiler/far', { secrets: { password: key } });
    const count = (): number => broker.stats().sessions + site.broker.stats().sessions;
    const connect = (clientId: string) =>
      site.connect(
        { username: 'boiler/far', clientId, will: { topic: 'boiler/far/will', payload: Buffer.of() }, ...stored },
        broker.urls[0],
      );
    // The slots may still be moving to the new node.
    for (const id of 'abcdef') await eventually('it is admitted', async () => (await codeOf(connect(id))) === 0);
    const before = count();
    await site.node.devices.put('boiler/far', { secrets: { password: 'another' } });
    assert.equal(broker.stats().clients, 0);
    await eventually('the sessions have ended', () => count() <= before - 6);
    assert.equal(site.published.includes('/mqtt/boiler/far/will'), false);
  });
});

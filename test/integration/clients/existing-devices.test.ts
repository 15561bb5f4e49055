import { deepEqual, equal, match, notEqual, rejects } from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { connectAsync, type IClientOptions, type MqttClient } from 'mqtt';
import {
  type ClusterNode,
  createMqttBroker,
  createNode,
  loadDeviceProtocol,
  loadProducts,
  startListener,
  type MqttBrokerOptions,
} from '../../../src/index.ts';
import { isJetLinksSignature } from '../../../src/features/broker/logins/jetlinks-login.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { largeBirth } from '../../features/devices/protocols/sparkplug-payloads.ts';
import { eventually } from '../process-fixture.ts';

describe('existing devices on a broker', () => {
  const clients: MqttClient[] = [];
  let node: ClusterNode;
  let url = '';

  beforeEach(async () => {
    node = createNode({ port: 0, seeds: [], logger: false, registry: { voters: 'self' } });
    await node.start();
  });
  afterEach(async () => {
    for (const client of clients.splice(0)) client.end(true);
    await node.stop();
  });

  const listen = async (names: string[], options: MqttBrokerOptions = {}) => {
    const broker = createMqttBroker(node, {
      listen: '127.0.0.1:0',
      devices: { protocol: await loadDeviceProtocol(names) },
      ...options,
    });
    await broker.start();
    url = broker.urls[0] ?? '';
  };
  const join = async (options: IClientOptions = {}) => {
    const client = await connectAsync(url, { reconnectPeriod: 0, ...options });
    clients.push(client);
    return client;
  };
  const until = (device: string, state: string) =>
    eventually(`${device} is ${state}`, async () => (await node.devices.get(device)).state === state);
  const ask = async (device: string, name: string, input: unknown) =>
    (await node.bus.request(`/device/${device}/command/${name}`, input)).value;

  it('commands a Tasmota plug, and sees its will', async () => {
    await listen(['json', 'tasmota']);
    const plug = await join({ will: { topic: 'tele/p1/LWT', payload: 'Offline' } });
    plug.on('message', (_topic, payload) => {
      plug.publish('stat/p1/RESULT', JSON.stringify({ POWER: String(payload) }));
      plug.publish('stat/p1/POWER', payload);
    });
    await plug.subscribeAsync(['cmnd/p1/#', 'cmnd/tasmotas/#']);
    plug.publish('tele/p1/LWT', 'Online');
    await until('tasmota/p1', 'online');
    deepEqual(await Promise.all(['ON', 'OFF'].map((input) => ask('tasmota/p1', 'Power', input))), [
      { POWER: 'ON' },
      { POWER: 'OFF' },
    ]);
    plug.stream.destroy();
    await until('tasmota/p1', 'offline');
  });

  it('commands a light of Zigbee2MQTT, which goes offline with its bridge', async () => {
    await listen(['zigbee2mqtt']);
    const bridge = await join();
    const light = 'zigbee2mqtt/hall/light';
    bridge.on('message', (topic, payload) => topic === `${light}/set` && bridge.publish(light, payload));
    await bridge.subscribeAsync('zigbee2mqtt/#');
    bridge.publish(light, '{"state":"OFF"}');
    await until(light, 'online');
    deepEqual(await ask('zigbee2mqtt/hall%2Flight', 'state', 'ON'), { state: 'ON' });
    bridge.publish('zigbee2mqtt/bridge/state', '{"state":"offline"}');
    await until(light, 'offline');
  });

  it('works as a client of another broker, where it also requests a rebirth from Sparkplug nodes', async () => {
    await listen(['json'], { devices: false });
    const other = await join();
    const topics: string[] = [];
    other.on('message', (topic, payload) => {
      topics.push(topic);
      if (!topic.endsWith('push')) return;
      other.publish(
        topic.replace('push', 'queued'),
        JSON.stringify({ downlink_queued: JSON.parse(String(payload)).downlinks[0] }),
      );
    });
    await other.subscribeAsync(['v3/+/devices/+/down/push', 'spBv1.0/g/NCMD/n']);
    await other.publishAsync('spBv1.0/g/NDATA/n', Buffer.of(0x18, 1), { retain: true, qos: 1 });
    await startListener(node, { connect: url, protocol: await loadDeviceProtocol(['things-stack', 'sparkplug']) });
    await eventually('the rebirth', () => topics.includes('spBv1.0/g/NCMD/n'));
    await other.publishAsync('v3/farm/devices/d/up', '{"uplink_message":{}}', { qos: 1 });
    await until('things-stack/d', 'online');
    equal(await ask('things-stack/d', 'push', { frm_payload: 'AQ==' }), 'queued');
  });

  for (const isOwn of [true, false]) {
    it(`is the primary host of Sparkplug at ${isOwn ? 'its own' : 'another'} broker, and keeps the order behind a large birth`, async () => {
      await listen(['json', 'sparkplug:plant'], isOwn ? {} : { devices: false });
      const options = { connect: url, protocol: await loadDeviceProtocol('sparkplug:plant') };
      const listener = isOwn ? undefined : await startListener(node, options);
      const sizes: number[] = [];
      node.bus.subscribe('/device/g/*/message/**', ({ value }) =>
        sizes.push(Object.keys((value as { properties: object }).properties).length),
      );
      const states: { online: boolean; timestamp: number }[] = [];
      const edge = (await join()).on('message', (_topic, payload) => states.push(JSON.parse(String(payload))));
      await edge.subscribeAsync('spBv1.0/STATE/plant', { qos: 1 });
      await eventually('the host is online', () => states[0]?.online === true);
      edge.publish('spBv1.0/g/NBIRTH/n', largeBirth(700));
      const counts = Array.from({ length: 200 }, (_, index) => 1 + (index % 30));
      for (const [index, count] of counts.entries()) edge.publish(`spBv1.0/g/DBIRTH/n/d${index}`, largeBirth(count));
      await eventually('all reports', () => sizes.length === 203);
      deepEqual(sizes, [250, 250, 200, ...counts]);
      if (listener === undefined) return;
      await rejects(listener.update({ ...options, share: 's' }), /needs all messages/);
      const [first] = states.splice(0);
      edge.publish('spBv1.0/STATE/plant', '{"online":false,"timestamp":1}');
      await eventually('the host contradicts an old will', () => states.length === 2);
      await listener.stop();
      await eventually('its will', () => states.length === 3);
      deepEqual(states.slice(1), [first, { ...first, online: false }]);
    });
  }

  it('logs a device of JetLinks in, and commands it although it has not subscribed', async () => {
    const secrets = { secureId: 'test', secureKey: 'secret' };
    equal(
      isJetLinksSignature('test|1767607200000', '6555A5D2B8B114794D613BDCF8FC94C7', secrets, 1_767_607_500_000),
      true,
    );
    await loadProducts(node, [
      { file: 'p.yaml', text: 'name: open\nlogin: jetlinks\nifUnknown: register\n---\nname: p\nlogin: jetlinks' },
    ]);
    for (const name of ['p/d1', 'p/d2']) await node.devices.put(name, { secrets });
    await listen(['jetlinks'], { logins: [{ kind: 'jetlinks' }] });
    const logIn = (clientId: string, key: string, username = `test|${Date.now()}`) =>
      join({
        clientId,
        username,
        password: createHash('md5').update(`${username}|${key}`).digest('hex'),
        protocolVersion: 5,
      });
    await rejects(logIn('d1', 'wrong'), /refused/);
    await rejects(logIn('d1', 'secret', 'test|1000'), /refused/);
    await rejects(logIn('stranger', 'secret'), /refused/);
    const device = await logIn('d1', 'secret');
    device.on('message', (topic, payload) => device.publish(`${topic}/reply`, payload));
    for (const other of ['/p/d2', '/p/d1/child/d2']) {
      await rejects(device.publishAsync(`${other}/online`, '', { qos: 1 }), /Not authorized/);
    }
    device.publish('/p/d1/child/c1/online', '');
    await until('p/c1', 'online');
    notEqual((await node.devices.get('p/d2')).state, 'online');
    for (const name of ['p/d1', 'p/c1']) deepEqual(await ask(name, 'write', { t: 1 }), { t: 1 });
  });

  it('checks values and commands by the product of the reference, while it is applied', async () => {
    const text = readNamedBlock('docs/guide/models.md', 'product');
    await rejects(
      node.resources.apply([{ file: 'b.yaml', text: text.replace('150', 'hot') }]),
      /b.yaml:6:58: properties.temperature.max/,
    );
    await node.resources.wait((await node.resources.apply([{ file: 'b.yaml', text }])).revision);
    await listen(['json']);
    const got: unknown[] = [];
    node.bus.subscribe('/device/boiler/b1/message/**', ({ value }) =>
      got.push((value as { properties: unknown }).properties),
    );
    const boiler = await join();
    const report = (properties: object) =>
      boiler.publishAsync('boiler/b1/report', JSON.stringify(properties), { qos: 1 });
    await report({ temperature: 900 });
    await report({ temperature: '21', other: 1 });
    await rejects(ask('boiler/b1', 'write', { temperature: 1 }), /read-only/);
    await node.resources.wait((await node.resources.delete(['product/boiler'])).revision);
    await report({ temperature: 901 });
    deepEqual(got, [{ temperature: 21, other: 1 }, { temperature: 901 }]);
    for (const event of ['invalid', 'unknown', 'commandsRefused']) {
      match(node.metricsText(), new RegExp(`scalebus_product_events_total.*"${event}".* 1\n`));
    }
  });

  it('accepts profiles in a resource, but no file path on the node', async () => {
    const files = { 'm.yaml': { base64: btoa("product: m\ntopics: [{ topic: 'm/{device}', report: value }]") } };
    const diff = (protocol: string) =>
      node.resources.diff([{ file: 'b.yaml', text: `kind: mqtt-broker\nname: b\nprotocol: ${protocol}`, files }]);
    equal((await diff('[tasmota, !file m.yaml]')).length, 1);
    await rejects(diff('./m.yaml'), /such as !file/);
    await rejects(diff('\n  topics:\n    - tpoic: a'), /b.yaml:5:14/);
  });
});

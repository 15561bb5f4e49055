import assert from 'node:assert/strict';
import { generate, parse } from 'coap-packet';
import { must } from '../../../../../src/base/assert.ts';
import type { BrokerAuthenticate } from '../../../../../src/features/broker/access.ts';
import { createMqttBroker } from '../../../../../src/features/broker/mqtt-broker.ts';
import { SimMqttClient } from '../../../../testing/scenarios/broker/sim-mqtt-client.ts';
import { loadDeviceProtocol } from '../../../../../src/features/devices/products/load-protocol.ts';
import { Site } from './site.ts';

async function ask(site: Site, line: string, body = '', headers = ''): Promise<string> {
  const peer = await (
    await site.dial()
  ).say(`${line} HTTP/1.1\r\n${headers}Content-Length: ${body.length}\r\n\r\n${body}`);
  await site.pass(1000);
  const answer = peer.take();
  return `${answer.slice(9, 12)} ${answer.split('\r\n\r\n')[1]}`.trim();
}

const put = (site: Site, name: string, entry: object): Promise<unknown> =>
  site.load(site.node('a').devices.put(name, entry));

describe('JetLinks devices', function suite() {
  this.timeout(120_000);

  it('keep the product of a child and the order of its messages after reconnecting to another node', async () => {
    const site = await Site.open('b');
    for (const node of ['a', 'b']) {
      await site.listen({ listen: `tcp://${node}:7000`, protocol: await loadDeviceProtocol('jetlinks') }, node);
    }
    await put(site, 'sensor/c1', { parent: 'gateway/g1' });
    await put(site, 'other/c1', { parent: 'gateway/g2' });
    const first = await (await site.dial()).say('/gateway/g1/child/c2/register {"headers":{"productId":"lamp"}}\n');
    await site.pass(1000);
    first.connection.end();
    await site.pass(3000);
    const products: unknown[] = [];
    site
      .node('a')
      .bus.subscribe(
        '/device/{product}/*/message/property/report',
        ({ captures }) => void products.push(captures['product']),
      );
    const lines = ['c1', 'c1', 'c2', 'c3'].map(
      (id, t) => `/gateway/g1/child/${id}/properties/report {"properties":{"t":${t}}}\n`,
    );
    await (await site.dial('b:7000')).say(lines.join(''));
    await site.pass(1000);
    assert.deepEqual(products, ['sensor', 'sensor', 'lamp', 'gateway']);
    assert.deepEqual(site.reports, ['c1 {"t":0}', 'c1 {"t":1}', 'c2 {"t":2}', 'c3 {"t":3}']);
  });

  it('post with a bearer token, and fetch commands', async () => {
    const site = await Site.open();
    await site.listen({
      listen: 'http://a:7000',
      protocol: await loadDeviceProtocol('jetlinks'),
      authenticate: 'directory',
    });
    await put(site, 'p/d', { secrets: { password: 'secret' } });
    const bearer = 'Authorization: Bearer secret\r\n';
    const report = '{"properties":{"t":1}}';
    assert.equal(await ask(site, 'POST /p/d/properties/report', report, bearer), '200 {"success":true}');
    assert.match(await ask(site, 'POST /p/other/properties/report', report, bearer), /^401/);
    assert.deepEqual(site.reports, ['d {"t":1}']);
    const result = await site.command('p/d', 'write', { t: 2 });
    const command = await ask(site, 'GET /p/d/properties', '', bearer);
    await ask(site, 'POST /p/d/properties/write/reply', command.slice(4), bearer);
    assert.deepEqual(await result(), { t: 2 });
  });
});

describe('ThingsBoard devices', function suite() {
  this.timeout(120_000);

  it('log in with a token on any node, and receive only their own messages @slow', async () => {
    const site = await Site.open('b');
    for (const node of ['a', 'b']) {
      const devices = { protocol: await loadDeviceProtocol('thingsboard') };
      const logins = [{ kind: 'thingsboard' }, { kind: 'anonymous' }] as const;
      await site.load(
        createMqttBroker(site.node(node), { listen: `mqtt://${node}:1883`, devices, logins, slots: 4 }).start(),
      );
    }
    await put(site, 'lamp/l1', { secrets: { accessToken: 'T1' }, settings: { level: 3, mode: 'x' } });
    await put(site, 'hub/g1', { secrets: { accessToken: 'T2' } });
    await put(site, 'meter/Meter A', { parent: 'hub/g1', settings: { every: 5 } });
    for (const name of ['twin/one', 'twin/two']) await put(site, name, { secrets: { accessToken: 'T3' } });
    await site.pass(6000);
    const filters = ['v1/devices/me/attributes', 'v1/devices/me/attributes/response/+', 'v2/r/req/+', 'v1/gateway/#'];
    const join = async (username: string, node: string): Promise<SimMqttClient> => {
      const client = new SimMqttClient(site, { clientId: `${username} ${node}`, username, clean: true, filters });
      client.connect(node);
      await site.pass(2000);
      return client;
    };
    const say = async (client: SimMqttClient, topic: string, text: string): Promise<string[]> => {
      client.publish(topic, text, 1);
      await site.pass(500);
      return client.messages.splice(0).map((message) => `${message.topic} ${message.payload.toString()}`);
    };
    const all = [
      await join('T1', 'a'),
      await join('T2', 'b'),
      await join('wrong', 'a'),
      await join('T3', 'b'),
    ] as const;
    assert.deepEqual(
      all.map(({ state }) => state),
      ['connected', 'connected', 'away', 'away'],
    );
    const [lamp, hub] = all;
    const reader = new SimMqttClient(site, { clientId: 'reader', clean: true, filters: ['v1/#'] });
    reader.connect('a');
    await site.pass(2000);
    assert.deepEqual(await say(lamp, 'v1/devices/me/attributes', '{"fw":"1.0"}'), []);
    assert.deepEqual(
      await say(lamp, 'v1/devices/me/attributes/request/4', '{"clientKeys":"fw","sharedKeys":"level"}'),
      ['v1/devices/me/attributes/response/4 {"client":{"fw":"1.0"},"shared":{"level":3}}'],
    );
    assert.deepEqual(await say(hub, 'v1/gateway/telemetry', '{"Meter A":[{"kwh":7}],"l1":[{"stolen":1}]}'), []);
    assert.deepEqual(site.reports, ['l1 {"fw":"1.0"}', 'Meter A {"kwh":7}']);
    assert.deepEqual(
      await say(hub, 'v1/gateway/attributes/request', '{"id":1,"device":"Meter A","client":false,"key":"every"}'),
      ['v1/gateway/attributes/response {"id":1,"device":"Meter A","value":5}'],
    );
    const [dim, reset] = [await site.command('lamp/l1', 'dim', 2), await site.command('meter/Meter A', 'reset')];
    assert.deepEqual(await say(lamp, 'v2/r/res/1', '{"ok":1}'), ['v2/r/req/1 {"method":"dim","params":2}']);
    assert.deepEqual(await say(hub, 'v1/gateway/rpc', '{"device":"Meter A","id":1,"data":"done"}'), [
      'v1/gateway/rpc {"device":"Meter A","data":{"id":1,"method":"reset","params":{}}}',
    ]);
    assert.deepEqual([await dim(), await reset()], [{ ok: 1 }, 'done']);
    assert.deepEqual([reader.state, reader.payloads], ['connected', []]);
    await put(site, 'lamp/l1', { secrets: { accessToken: 'T4' } });
    const later = [await join('T1', 'b'), await join('T4', 'b')];
    assert.deepEqual(
      [lamp, ...later].map(({ state }) => state),
      ['away', 'away', 'connected'],
    );
  });

  it('receive no message of another client, and no command that their login may not read', async () => {
    const site = await Site.open();
    const devices = { protocol: await loadDeviceProtocol(['json', 'thingsboard']) };
    const authenticate: BrokerAuthenticate = ({ user }) => ({ kind: 'admitted', mayRead: () => user !== 'deaf' });
    const options = { listen: 'mqtt://a:1883', devices, authenticate, slots: 4, delayed: true };
    await site.load(createMqttBroker(site.node('a'), options).start());
    await site.pass(6000);
    const filters = ['v1/devices/me/rpc/request/+', 'plain'];
    const join = async (username: string): Promise<SimMqttClient> => {
      const client = new SimMqttClient(site, { clientId: username, username, clean: true, filters });
      client.connect('a');
      await site.pass(2000);
      return client;
    };
    const [door, deaf, other] = [await join('door'), await join('deaf'), await join('other')];
    other.publish('v1/devices/me/rpc/request/1', '"unreadable"', 1);
    other.publish('$delayed/1/v1/devices/me/rpc/request/2', '{"method":"unlock"}', 1);
    other.publish('$delayed/1/plain', 'later', 1);
    await site.pass(5000);
    for (const name of ['door', 'deaf']) await site.command(`thingsboard/${name}`, 'lock');
    assert.deepEqual([door.payloads, deaf.payloads], [['later', '{"method":"lock","params":{}}'], []]);
  });

  it('admit a child that is added while its gateway stays connected', async () => {
    const site = await Site.open();
    let nowMs = 0;
    const protocol = await loadDeviceProtocol('thingsboard', { clock: { wallMs: () => nowMs } });
    const options = { listen: 'mqtt://a:1883', devices: { protocol }, slots: 4 };
    await site.load(createMqttBroker(site.node('a'), { ...options, logins: [{ kind: 'thingsboard' }] }).start());
    await put(site, 'hub/g1', { secrets: { accessToken: 'T1' } });
    await site.pass(6000);
    const hub = new SimMqttClient(site, { clientId: 'hub', username: 'T1', clean: true, filters: [] });
    hub.connect('a');
    await site.pass(2000);
    hub.publish('v1/gateway/telemetry', '{"m1":[{"kwh":1}]}', 1);
    await site.pass(500);
    await put(site, 'meter/m1', { parent: 'hub/g1' });
    nowMs += 60_000;
    hub.publish('v1/gateway/telemetry', '{"m1":[{"kwh":2}]}', 1);
    await site.pass(500);
    assert.deepEqual(site.reports, ['m1 {"kwh":2}']);
  });

  it('are the only devices that can log in with a token, and the same token in a tenant is ignored', async () => {
    const site = await Site.open();
    await site.listen({ listen: 'http://a:7000', authenticate: 'directory' });
    await put(site, 'lamp/l1', { secrets: { accessToken: 'T1' } });
    await put(site, 'tenant--acme.lamp/l1', { secrets: { accessToken: 'T1' } });
    await put(site, 'lamp/l2', { secrets: { password: 'secret', accessToken: 'T2' } });
    assert.match(await ask(site, 'POST /lamp/l2/report', '{"t":1}', 'Authorization: Bearer T2\r\n'), /^401/);
    const attempt = { clientId: 'c', remote: 'field:1', user: undefined, certificate: undefined, isToken: true };
    const found = await site.load(
      Promise.resolve(site.node('a').devices.authenticate({ ...attempt, password: Buffer.from('T1') })),
    );
    assert.equal(found.kind === 'admitted' && found.user, 'lamp/l1');
  });

  it('use their token in HTTP and CoAP paths', async () => {
    const site = await Site.open();
    const protocol = await loadDeviceProtocol('thingsboard');
    for (const scheme of ['http', 'coap']) {
      await site.listen({ listen: `${scheme}://a:7000`, protocol, authenticate: 'directory' });
    }
    await put(site, 'lamp/l1', { secrets: { accessToken: 'T1' }, settings: { level: 3 } });
    assert.equal(await ask(site, 'POST /api/v1/T1/telemetry', '{t:1}'), '200');
    assert.match(await ask(site, 'POST /api/v1/T9/telemetry', '{t:9}'), /^401/);
    assert.equal(await ask(site, 'GET /api/v1/T1/attributes?sharedKeys=level'), '200 {"shared":{"level":3}}');
    assert.match(await ask(site, 'GET /api/v1/T1/rpc?timeout=100'), /^408/);
    const result = await site.command('lamp/l1', 'dim', 2);
    assert.equal(await ask(site, 'GET /api/v1/T1/rpc'), '200 {"id":1,"method":"dim","params":2}');
    await ask(site, 'POST /api/v1/T1/rpc/1', '{"ok":1}');
    assert.deepEqual(await result(), { ok: 1 });
    const socket = await site.bind();
    const options = 'api/v1/T1/telemetry'.split('/').map((level) => ({ name: 'Uri-Path', value: Buffer.from(level) }));
    await socket.say(generate({ code: 'POST', messageId: 1, options, payload: Buffer.from('{"t":2}') }));
    assert.deepEqual(
      [parse(must(socket.got[0], 'an answer')).code, site.reports],
      ['2.04', ['l1 {"t":1}', 'l1 {"t":2}']],
    );
  });
});

import assert from 'node:assert/strict';
import { generate, parse } from 'coap-packet';
import { ClusterError } from '../../../../../src/base/errors.ts';
import { createMqttGateway } from '../../../../../src/features/broker/mqtt-gateway.ts';
import { type DeviceServices, deviceServices } from '../../../../../src/features/devices/api/device-services.ts';
import type { DeviceProtocol } from '../../../../../src/features/devices/api/device.ts';
import { loadDeviceProtocol } from '../../../../../src/features/devices/products/load-protocol.ts';
import type { ExtensionPoint } from '../../../../../src/host/feature.ts';
import { hostOf } from '../../../../../src/host/host-of.ts';
import { acme, join, put, request, startBrokers } from './fleet-site.ts';
import { Site } from './site.ts';

const file = Buffer.from(Uint8Array.from({ length: 600_000 }, (_, index) => (index * 7 + (index >> 8) + 10) % 256));
const bytes = (from: number, to?: number): string => file.toString('latin1', from, to);
const order = { id: 'o1', title: 'fw.bin', version: '2', size: file.length, sha256: 'ab', ticket: 'T' };

const usual: DeviceServices = {
  wanted: async ({ product, id }) => ({ version: 3, values: { of: `${product}/${id}` } }),
  firmware: async ({ id }) => (id === 'none' ? undefined : order),
  file: async (_device, { ticket, offset, length }) => {
    if (ticket === 'bug') throw new TypeError('a secret of the node');
    if (ticket !== 'T') throw new ClusterError('unauthorized', 'the signed URL or ticket is wrong');
    return { bytes: file.subarray(offset, offset + length), offset, fileBytes: file.length };
  },
};

async function open(services: Partial<DeviceServices> = {}): Promise<Site> {
  const site = await Site.open();
  const host = hostOf(site.node('a'));
  const load = host.loadExtensions.bind(host);
  const loadExtensions = async (point: ExtensionPoint<unknown>): Promise<readonly unknown[]> =>
    point.name === deviceServices.name ? [usual, services] : load(point);
  Object.assign(host, { loadExtensions });
  return site;
}

const wanted = (name: string): string => `{"id":"1","output":{"version":3,"values":{"of":"${name}"}}}`;

describe('requests from devices', function suite() {
  this.timeout(120_000);

  it('get a response from a broker, which only the requesting client receives', async () => {
    const site = await open();
    await startBrokers(site, { logins: [{ kind: 'devices' }, { kind: 'anonymous' }] });
    await site.commit(acme);
    for (const name of ['p/d', 'p/none', 'tenant--acme.p/d']) await put(site, name, { secrets: { password: 'pw' } });
    const watcher = await join(site, undefined, ['+/+/answer/#']);
    const twin = await join(site, 'p/d:pw', ['p/d/answer/#']);
    const device = await join(site, 'p/d:pw', ['p/d/+/#']);
    const answers = async (topic: string, value: unknown): Promise<string[]> =>
      (await device.say(topic, value)).filter((line) => line.includes('/answer/'));
    assert.deepEqual(await answers('p/d/ask/wanted', { id: '1' }), [`p/d/answer/wanted ${wanted('p/d')}`]);
    assert.deepEqual(await answers('p/d/ask/firmware', ''), [
      `p/d/answer/firmware {"output":${JSON.stringify(order)}}`,
    ]);
    const part = { id: '2', ticket: 'T', offset: 599_990, length: 100 };
    assert.deepEqual(await answers('p/d/ask/file', part), [`p/d/answer/file/599990 ${bytes(599_990)}`]);
    for (const [change, code, message] of [
      [{ ticket: 'x' }, 'unauthorized', 'the signed URL or ticket is wrong'],
      [{ ticket: 'bug' }, 'internal', 'the node failed'],
      [{ length: 300_000 }, 'too-large', 'ask for at most 262144 bytes at a time'],
    ] as const) {
      const error = JSON.stringify({ id: '2', error: { code, message } });
      assert.deepEqual(await answers('p/d/ask/file', { ...part, ...change }), [`p/d/answer/file ${error}`]);
    }
    assert.match(String(await answers('p/d/ask/file', { ...part, offset: -1 })), /"invalid-value".*an offset from 0/);
    assert.deepEqual(await answers('p/none/ask/wanted', {}), []);
    const idle = await join(site, 'p/none:pw', ['p/none/#']);
    assert.equal((await idle.say('p/none/ask/firmware'))[0], 'p/none/answer/firmware {"output":null}');
    const ofTenant = await join(site, 'tenant--acme.p/d:pw', ['p/d/answer/+']);
    const own = await ofTenant.say('p/d/ask/wanted', { id: '1' });
    assert.deepEqual(own, [`p/d/answer/wanted ${wanted('tenant--acme.p/d')}`]);
    assert.deepEqual([watcher.take(), twin.take()], [[], []]);
  });

  it('get a response at QoS 0, whatever the subscription allows', async () => {
    const site = await open();
    await startBrokers(site, { insecure: true });
    await put(site, 'p/d');
    const device = await join(site, undefined, ['p/d/answer/#']);
    device.publish('p/d/ask/wanted', '{}', 1);
    await site.until(() => device.messages.length > 0);
    assert.equal(device.messages[0]?.qos, 0);
  });

  it('do not intercept ordinary topics of the same shape', async () => {
    const site = await open();
    await startBrokers(site, { insecure: true });
    const server = await join(site, undefined, ['shop/jobs/ask/+']);
    const client = await join(site, undefined, ['shop/jobs/answer/+']);
    for (const [name, text] of [
      ['wanted', '{}'],
      ['file', 'no JSON'],
      ['price', '{}'],
    ] as const) {
      assert.deepEqual(await client.say(`shop/jobs/ask/${name}`, text), []);
      assert.deepEqual(server.take(), [`shop/jobs/ask/${name} ${text}`]);
    }
    await server.say('shop/jobs/answer/wanted', 'a cook');
    assert.deepEqual(client.take(), ['shop/jobs/answer/wanted a cook']);
    await put(site, 'shop/jobs');
    assert.equal((await client.say('shop/jobs/ask/wanted')).length, 1);
  });

  it('leave the response topics to a protocol that sends its commands there', async () => {
    const site = await open();
    const device = { product: 'p', id: 'd' };
    const protocol: DeviceProtocol = {
      name: 'own',
      decode: () => ({ fault: 'topic-invalid', why: 'it only listens' }),
      findCommandTarget: () => device,
      encode: (_device, { name }) => ({ topic: `p/d/answer/${name}`, payload: Buffer.of(), qos: 0, headers: {} }),
    };
    await startBrokers(site, { insecure: true, devices: { protocol } });
    const client = await join(site, undefined, ['p/d/answer/#']);
    await site.command('p/d', 'open');
    assert.deepEqual(client.take(), ['p/d/answer/open ']);
  });

  it('get a response from a gateway for each device that the client may act for and the directory admits', async () => {
    const site = await open();
    const allows = ({ id }: { readonly id: string }): boolean => id !== 'other';
    const authenticate = () => ({ kind: 'admitted', allows }) as const;
    await site.load(createMqttGateway(site.node('a'), { listen: 'a:1883', authenticate }).start());
    await site.deploy('kind: product\nname: strict\nifUnknown: refuse');
    const hub = await join(site, 'hub', ['+/+/answer/#']);
    assert.deepEqual(await hub.say('p/c1/ask/wanted', { id: '1' }), [`p/c1/answer/wanted ${wanted('p/c1')}`]);
    for (const name of ['p/other', 'strict/c2']) assert.deepEqual(await hub.say(`${name}/ask/wanted`), []);
  });

  it('get responses over HTTP and CoAP, and in Base64 over the line protocol', async () => {
    const site = await open();
    for (const listen of ['http://a:7000', 'coap://a:7000', 'tcp://a:7001']) await site.listen({ listen });
    const part = (ticket: string, length: number): string => JSON.stringify({ ticket, offset: 0, length });
    assert.equal(await request(site, 'POST /p/d/ask/wanted', '{"id":"1"}'), `200 ${wanted('p/d')}`);
    assert.equal(await request(site, 'POST /p/d/ask/file', part('T', 300)), `200 ${bytes(0, 300)}`);
    assert.match(await request(site, 'POST /p/d/ask/file', part('x', 300)), /^403 .*the signed URL or ticket is wrong/);
    const socket = await site.bind();
    const options = 'p/d/ask/file'.split('/').map((level) => ({ name: 'Uri-Path', value: Buffer.from(level) }));
    for (const [messageId, length] of [300, 20_000].entries()) {
      await socket.say(generate({ code: 'POST', messageId, options, payload: Buffer.from(part('T', length)) }));
    }
    const [small, large] = socket.got.map((packet) => parse(packet));
    assert.deepEqual([small?.payload.toString('latin1'), large?.code], [bytes(0, 300), '4.00']);
    const peer = await (await site.dial('a:7001')).say(`p/d/ask/file ${part('T', 300)}\n`);
    assert.equal(peer.take(), `p/d/answer/file/0 ${file.toString('base64', 0, 300)}\n`);
  });

  it('block neither the client nor other requests forever if a service never responds', async () => {
    const site = await open({ wanted: () => new Promise(() => undefined) });
    await site.listen({ listen: 'tcp://a:7000' });
    const peer = await (await site.dial()).say('p/d/ask/wanted {}\np/d/report {"t":1}\n');
    await site.pass(11_000);
    assert.match(peer.take(), /deadline-exceeded/);
    assert.deepEqual(site.reports, ['d {"t":1}']);
  });
});

describe('firmware updates of ThingsBoard devices', function suite() {
  this.timeout(120_000);
  const announced = { fw_title: 'fw.bin', fw_version: '2', fw_tag: 'fw.bin 2', fw_size: 600_000 };

  it('appear in the attributes with the desired values, and are downloaded in chunks over MQTT', async () => {
    const site = await open();
    const devices = { protocol: await loadDeviceProtocol('thingsboard') };
    await startBrokers(site, { devices, logins: [{ kind: 'thingsboard' }] });
    await put(site, 'p/d', { secrets: { accessToken: 'T1' }, settings: { level: 3, of: 'old' } });
    await put(site, 'p/none', { secrets: { accessToken: 'T2' } });
    await put(site, 'q/child', { parent: 'p/d' });
    const device = await join(site, 'T1', ['v1/devices/me/attributes/response/+', 'v1/gateway/#', 'v2/fw/response/+']);
    const shared = { level: 3, of: 'p/d', ...announced, fw_checksum_algorithm: 'SHA256', fw_checksum: 'ab' };
    assert.deepEqual(await device.say('v1/devices/me/attributes/request/1'), [
      `v1/devices/me/attributes/response/1 ${JSON.stringify({ shared })}`,
    ]);
    assert.deepEqual(await device.say('v1/gateway/attributes/request', { id: 1, device: 'child', key: 'of' }), [
      'v1/gateway/attributes/response {"id":1,"device":"child","value":"q/child"}',
    ]);
    for (const [path, size, expected] of [
      ['1/chunk/0', '400000', bytes(0, 400_000)],
      ['1/chunk/1', '', bytes(400_000)],
      ['1/chunk/2', '', ''],
      ['2/chunk/0', '', bytes(0)],
    ] as const) {
      const [answer] = await device.say(`v2/fw/request/${path}`, size);
      assert.ok(answer === `v2/fw/response/${path} ${expected}`, path);
    }
    const idle = await join(site, 'T2');
    assert.deepEqual(await idle.say('v2/fw/request/1/chunk/0', '10'), ['v2/fw/error the device has no open update']);
  });

  it('are downloaded over HTTP whole or in chunks, and settings stay readable if a service fails', async () => {
    const site = await open({ wanted: () => Promise.reject(new ClusterError('unavailable', 'no owner')) });
    const protocol = await loadDeviceProtocol('thingsboard');
    await site.listen({ listen: 'http://a:7000', protocol, authenticate: 'directory' });
    await put(site, 'p/d', { secrets: { accessToken: 'T1' }, settings: { level: 3 } });
    await put(site, 'p/none', { secrets: { accessToken: 'T2' } });
    const get = (token: string, query: string): Promise<string> => request(site, `GET /api/v1/${token}/${query}`);
    assert.equal(
      await get('T1', 'attributes?sharedKeys=level,fw_version'),
      '200 {"shared":{"level":3,"fw_version":"2"}}',
    );
    assert.ok((await get('T1', 'firmware?title=fw.bin&version=2')) === `200 ${bytes(0)}`, 'the whole file');
    assert.equal(await get('T1', 'firmware?title=fw.bin&version=2&size=10&chunk=3'), `200 ${bytes(30, 40)}`);
    assert.match(await get('T1', 'firmware?title=fw.bin&version=1'), /^400/);
    assert.match(await get('T1', 'firmware?title=fw.bin&version=2&size=-1'), /^400/);
    assert.match(await get('T2', 'firmware?title=fw.bin&version=2'), /^404/);
  });
});

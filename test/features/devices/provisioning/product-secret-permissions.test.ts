import assert from 'node:assert/strict';
import { createMqttGateway } from '../../../../src/features/broker/mqtt-gateway.ts';
import { loadDeviceProtocol } from '../../../../src/features/devices/products/load-protocol.ts';
import { join, put, request, startBrokers } from '../network/listeners/fleet-site.ts';
import { basic, openSite, product, productSecret, secretIn } from './provisioning-site.ts';

const stranger = `p/new:${productSecret}`;

describe('a client with only the secret of a product', function suite() {
  this.timeout(120_000);

  it('takes over no client id or session at a broker, receives nothing, and leaves no message or will', async () => {
    const site = await openSite();
    await site.deploy(product());
    await startBrokers(site, { logins: [{ kind: 'devices' }, { kind: 'anonymous' }] });
    await put(site, 'p/d', { secrets: { password: 'pw' } });
    const device = await join(site, 'p/d:pw', ['p/d/command/+'], { clientId: 'd', clean: false });
    const watcher = await join(site, undefined, ['#']);
    const will = { topic: 'p/new/ask/provision', payload: Buffer.from('{}'), retain: true };
    const filters = ['#', 'p/new/#', 'p/new/command/+', 'p/d/command/+', '+/+/answer/#'];
    const client = await join(site, stranger, filters, { clientId: 'd', clean: false, will });
    assert.deepEqual([client.state, client.newSessionCount, await site.state('p/new')], ['connected', 1, 'unknown']);
    await watcher.say('p/new/command/open');
    watcher.take();
    client.drop();
    await site.pass(2000);
    const late = await join(site, undefined, ['#']);
    assert.deepEqual([device.state, client.take(), watcher.take(), late.take()], ['connected', [], [], []]);
  });

  it('does not block the client id of a device at an MQTT gateway', async () => {
    const site = await openSite();
    const node = site.node('a');
    await site.deploy(product());
    await site.load(createMqttGateway(node, { listen: 'a:1883', authenticate: node.devices.authenticate }).start());
    await put(site, 'p/d', { secrets: { password: 'pw' } });
    const first = await join(site, stranger, [], { clientId: 'd' });
    const device = await join(site, 'p/d:pw', [], { clientId: 'd' });
    const second = await join(site, stranger, [], { clientId: 'd' });
    assert.deepEqual([first.state, device.state, second.state], ['connected', 'connected', 'connected']);
  });

  it('reads no commands or desired values, and writes nothing into the log of another device', async () => {
    const site = await openSite();
    await site.deploy(product());
    await site.listen({ listen: 'http://a:7000', authenticate: 'directory' });
    await put(site, 'other/d', { secrets: { password: 'pw' } });
    for (const line of ['POST /other/d/ask/provision', 'POST /p/new/ask/wanted', 'GET /p/new/command']) {
      assert.match(await request(site, line, '', basic(stranger)), /^403/, line);
    }
    assert.deepEqual(await site.settle(site.node('a').devices.log('other/d')), []);
  });

  it('cannot access the topics of another device through a name with a slash', async () => {
    const site = await openSite();
    await site.deploy(product());
    await startBrokers(site, { logins: [{ kind: 'devices' }, { kind: 'device-tokens' }] });
    const protocol = await loadDeviceProtocol('thingsboard');
    await site.listen({ listen: 'http://a:7000', protocol, authenticate: 'directory' });
    await put(site, 'p/d', { secrets: { password: 'pw' } });
    const enrol = async (deviceName: string): Promise<string> => {
      const body = { deviceName, provisionDeviceKey: 'p', provisionDeviceSecret: productSecret };
      return secretIn(await request(site, 'POST /api/v1/provision', JSON.stringify(body)));
    };
    const device = await join(site, 'p/d:pw', ['p/d/command/+']);
    await (await join(site, await enrol('d/command'))).say('p/d/command/open', { id: '1' });
    const reader = await join(site, await enrol('d/event'), ['p/d/event/+']);
    assert.deepEqual([await device.say('p/d/event/door'), reader.take()], [[], []]);
  });

  it('gets a token of the product whose secret it has, if two products share a key', async () => {
    const site = await openSite();
    const keyed = (name: string): string =>
      product(name, 'devices: any\n  key: K').replace('product-p', `product-${name}`);
    await site.deploy(`${keyed('p')}\n---\n${keyed('q')}`);
    const protocol = await loadDeviceProtocol('thingsboard');
    await site.listen({ listen: 'http://a:7000', protocol, authenticate: 'directory' });
    for (const name of ['p', 'q']) {
      const body = { deviceName: 'd', provisionDeviceKey: 'K', provisionDeviceSecret: `the-secret-of-product-${name}` };
      secretIn(await request(site, 'POST /api/v1/provision', JSON.stringify(body)));
      assert.deepEqual((await site.settle(site.node('a').devices.get(`${name}/d`))).secretNames, ['accessToken']);
    }
  });
});

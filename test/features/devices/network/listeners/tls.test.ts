import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { request } from 'node:https';
import { connect, createServer } from 'node:tls';
import { fileURLToPath } from 'node:url';
import { WebSocket } from 'ws';
import { until } from '../../../../../bench/harness/clock.ts';
import { readField } from '../../../../../src/base/errors.ts';
import { type ClusterNode, createNode, startListener } from '../../../../../src/index.ts';
import { defineDeviceProtocol } from '../../../../../src/features/devices/gateway/define-device-protocol.ts';
import { needsSecrets, planListener } from '../../../../../src/features/devices/listeners/listener-plan.ts';

const pathOf = (name: string): string =>
  fileURLToPath(new URL(`../../../../fixtures/tls/${name}.pem`, import.meta.url));
const pem = (name: string): string => readFileSync(pathOf(name), 'utf8');
const identity = (name: string): { cert: string; key: string; ca: string } => ({
  cert: pem(name),
  key: pem(`${name}-key`),
  ca: pem('cluster-ca'),
});

describe('listeners with TLS', function suite() {
  this.timeout(90_000);
  const tls = { ...identity('node-a'), cert: pathOf('node-a') };
  const devices = new Set<unknown>();
  const heard = (id: string): Promise<void> => until(id, async () => devices.has(id));
  let node: ClusterNode;

  before(async () => {
    node = createNode({ port: 0, seeds: [], logger: false });
    await node.start();
    node.bus.subscribe('/device/*/*/message/**', ({ value }) => void devices.add(readField(value, 'device')));
  });

  after(() => node.stop());

  it('require client certificates, and rotate their own while devices stay connected', async () => {
    const listen = 'tls://127.0.0.1:0';
    const listener = await startListener(node, { listen, tls, insecure: true });
    const place = { host: '127.0.0.1', port: Number(listener.address.split(':')[1]) };
    const stranger = connect({ ...place, ...identity('stranger') }).end('p/stranger/report {}\n');
    await Promise.allSettled([once(stranger.resume(), 'close')]);
    const device = connect({ ...place, ...identity('node-b') });
    await once(device, 'secureConnect');
    await assert.rejects(listener.update({ listen, tls: { ...tls, key: pem('node-b-key') } }), {
      code: 'invalid-options',
    });
    await listener.update({ listen, tls: identity('node-b'), insecure: true });
    const later = connect({ ...place, ...identity('node-b'), servername: 'node-b' });
    device.end('p/early/report {}\n');
    later.end('p/later/report {}\n');
    await Promise.all([heard('early'), heard('later')]);
    assert.equal(devices.has('stranger'), false);
  });

  it('let a certificate act only as its own device, without any option', async () => {
    const own = { ...identity('boiler'), ca: tls.ca };
    const { address } = await startListener(node, {
      listen: 'tls://127.0.0.1:0',
      tls: { ...tls, ca: own.cert + tls.ca },
    });
    const place = { host: '127.0.0.1', port: Number(address.split(':')[1]) };
    const nameless = connect({ ...place, ...identity('node-b') }).end('boiler/nameless/report {}\n');
    await Promise.allSettled([once(nameless.resume(), 'close')]);
    connect({ ...place, ...own }).end('boiler/other/report {}\nboiler/certified/report {}\n');
    await heard('certified');
    assert.deepEqual([devices.has('nameless'), devices.has('other')], [false, false]);
  });

  it('refuse a login without a secret if its certificate is not checked for the device', () => {
    const protocol = defineDeviceProtocol({ frame: { delimiter: '\n' }, needsLogin: true, decode: () => undefined });
    const options = { listen: 'tls://0.0.0.0:0', tls, protocol };
    assert.equal(needsSecrets(planListener(options)), true);
    assert.equal(needsSecrets(planListener({ ...options, authenticate: 'certificate' })), false);
  });

  it('serve HTTPS and secure WebSocket @slow', async () => {
    const https = await startListener(node, { listen: 'https://127.0.0.1:0', tls, insecure: true });
    await once(
      request(`https://${https.address}/p/https/report`, { method: 'POST', agent: false, ...identity('node-b') }).end(
        '{}',
      ),
      'response',
    );
    const wss = await startListener(node, { listen: 'wss://127.0.0.1:0', tls, insecure: true });
    const socket = new WebSocket(`wss://${wss.address}`, identity('node-b'));
    await once(socket, 'open');
    socket.send('p/wss/report {}');
    await Promise.all([heard('https'), heard('wss')]);
    const [[code]] = await Promise.all([once(socket, 'close'), wss.stop()]);
    assert.equal(code, 1001);
  });

  it('dial a device with TLS 1.2 only if they trust it', async () => {
    const server = createServer({ ...identity('node-a'), maxVersion: 'TLSv1.2' }, (socket) => {
      socket.on('error', () => socket.destroy()).end('p/dialed/report {}\n');
    });
    await once(server.listen(0, '127.0.0.1').unref(), 'listening');
    const url = `tls://127.0.0.1:${String(readField(server.address(), 'port'))}`;
    const listener = await startListener(node, { connect: url });
    await until('a refusal', async () => listener.stats().network['dialsFailed'] !== 0);
    assert.equal(devices.has('dialed'), false);
    await listener.update({ connect: url, tls: { ca: tls.ca } });
    await heard('dialed');
    await listener.stop();
    server.close();
  });
});

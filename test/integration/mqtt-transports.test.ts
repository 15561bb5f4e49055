import assert from 'node:assert/strict';
import { once } from 'node:events';
import { linkSync, readFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { mock } from 'node:test';
import type { TLSSocket } from 'node:tls';
import { generate } from 'mqtt-packet';
import { WebSocket } from 'ws';
import { eventually } from './process-fixture.ts';
import { codeOf, nextDisconnect, nextMessage, RealBrokers } from './real-brokers.ts';

const pem = (name: string): string => readFileSync(`test/fixtures/tls/${name}.pem`, 'utf8');
const identity = (name: string): { cert: string; key: string } => ({ cert: pem(name), key: pem(`${name}-key`) });
const ca = pem('cluster-ca');
const hello = generate({ cmd: 'connect', clientId: 'raw' });
const welcome = Buffer.of(0x20, 2, 0, 0);
const urls = ['mqtt', 'mqtts', 'ws', 'wss'].map((scheme) => `${scheme}://127.0.0.1:0`);

describe('the listeners of an MQTT broker', function listeners() {
  this.timeout(60_000);
  const real = new RealBrokers();

  /** A load balancer that sends its header together with the first bytes of the client. */
  const balance = async (url: string): Promise<string> => {
    const server = createServer((client) => {
      const broker = connect(Number(new URL(url).port), '127.0.0.1').on('error', () => client.destroy());
      client.on('error', () => broker.destroy());
      client.once('data', (first: Buffer) => {
        broker.write(Buffer.concat([Buffer.from('PROXY TCP4 192.0.2.7 192.0.2.1 4711 1883\r\n'), first]));
        client.pipe(broker).pipe(client);
      });
    }).listen(0, '127.0.0.1');
    real.onEnd(() => server.close());
    await once(server, 'listening');
    return url.replace(/\d+$/, String((server.address() as AddressInfo).port));
  };

  it('carry large messages between all transports, and detect a disconnect on each', async () => {
    const { broker } = await real.start({ listen: urls, tls: identity('node-a') });
    const clients = await Promise.all(broker.urls.map((url) => real.connect(url, { ca })));
    await Promise.all(clients.map((client) => client.subscribeAsync('all', { qos: 1 })));
    for (const [index, writer] of clients.entries()) {
      const text = String(index).repeat(300_000);
      const got = Promise.all(clients.map(nextMessage));
      await writer.publishAsync('all', text, { qos: 1 });
      assert.ok((await got).every((message) => message === `all ${text}`));
    }
    for (const client of clients) client.stream.destroy();
    await eventually('no client is left', () => broker.stats().clients === 0);
  });

  it('accept the client address from a trusted load balancer only', async () => {
    const remotes: string[] = [];
    const trusting = urls.map((url) => ({ url, proxyProtocol: ['127.0.0.0/8'] }));
    const { broker, url: strict } = await real.start({
      listen: [{ url: '127.0.0.1:0', proxyProtocol: ['192.0.2.1'] }, ...trusting],
      tls: identity('node-a'),
      authenticate: ({ remote }) => {
        remotes.push(remote);
        return { kind: 'admitted' };
      },
    });
    for (const url of broker.urls.slice(1)) await real.connect(await balance(url), { ca });
    await assert.rejects(real.connect(await balance(strict)));
    await assert.rejects(real.connect(broker.urls[1] ?? ''));
    assert.deepEqual(
      remotes,
      urls.map(() => '192.0.2.7:4711'),
    );
  });

  it('use a renewed certificate, keep their clients, and ignore a pair that does not match', async () => {
    const tls = { cert: real.file('cert', pem('node-a')), key: real.file('key', pem('node-a-key')) };
    const { broker, url } = await real.start({ listen: 'mqtts://127.0.0.1:0', tls });
    const shownName = async (): Promise<unknown> =>
      ((await real.connect(url, { rejectUnauthorized: false })).stream as TLSSocket).getPeerCertificate().subject.CN;
    const early = await real.connect(url, { ca });
    real.file('cert', pem('node-b'));
    await assert.rejects(broker.reload(), { code: 'invalid-options' });
    assert.equal(await shownName(), 'node-a');
    real.file('key', pem('node-b-key'));
    await eventually('the new certificate', async () => (await shownName()) === 'node-b');
    await early.publishAsync('still', 'here', { qos: 1 });
  });

  for (const mutual of [true, false]) {
    it(`take the user from a valid certificate only (mutual: ${mutual})`, async () => {
      const { url } = await real.start({
        listen: 'wss://127.0.0.1:0',
        tls: { ...identity('node-a'), ca, mutual },
        logins: [{ kind: 'certificate' }, ...(mutual ? [{ kind: 'anonymous' } as const] : [])],
        aclFile: real.file('acl', 'pattern %u/#'),
      });
      const client = await real.connect(url, { ca, ...identity('node-b'), username: 'boss' });
      await client.publishAsync('node-b/x', '', { qos: 1 });
      await assert.rejects(client.publishAsync('boss/x', '', { qos: 1 }), { code: 0x87 });
      await assert.rejects(real.connect(url, { ca, ...identity('stranger') }));
      await assert.rejects(real.connect(url, { ca }));
    });
  }

  it('keep a certificate from the session of another without logins', async () => {
    const { url } = await real.start({ listen: 'mqtts://127.0.0.1:0', tls: { ...identity('node-a'), ca } });
    const as = (name: string) => real.connect(url, { ca, ...identity(name), clientId: 'meter', username: 'boss' });
    await as('node-b');
    assert.equal(await codeOf(as('node-a')), 0x85);
  });

  it('refuse a certificate as soon as the CRL of its authority revokes it', async () => {
    const { url } = await real.start({
      listen: 'mqtts://127.0.0.1:0',
      tls: { ...identity('node-a'), ca: pem('device-ca'), crl: real.file('crl', pem('empty-crl')), mutual: true },
      logins: [{ kind: 'certificate' }],
    });
    const attempt = (): Promise<unknown> => codeOf(real.connect(url, { ca, ...identity('revoked') }));
    const early = await real.connect(url, { ca, ...identity('revoked') });
    real.file('crl', pem('device-crl'));
    await eventually('the certificate is refused', async () => (await attempt()) !== 0);
    await early.publishAsync('still', 'here', { qos: 1 });
  });

  it('[6.0.0-1, -2, -4] read packets across frames, close on a text frame, and refuse foreign origins', async () => {
    const { url } = await real.start({ listen: 'ws://127.0.0.1:0/mqtt' });
    const socket = new WebSocket(url, ['other', 'mqtt'], { origin: 'http://localhost:3000' });
    await once(socket, 'open');
    assert.equal(socket.protocol, 'mqtt');
    for (const byte of hello) socket.send(Buffer.of(byte));
    assert.deepEqual(await once(socket, 'message'), [welcome, true]);
    socket.send('0\u0003\u0000\u0001a');
    await once(socket, 'close');
    await assert.rejects(once(new WebSocket(url, 'mqtt', { origin: 'https://page.example' }), 'open'), /403/);
    await assert.rejects(once(new WebSocket(`${url}x`, 'mqtt'), 'open'), /403/);
  });

  it("accept TLS 1.2, and log why a client's handshake failed", async () => {
    const { broker, node } = await real.start({
      tls: identity('node-a'),
      listen: [
        'mqtts://127.0.0.1:0',
        { url: 'mqtts://127.0.0.1:0', tls: { ...identity('node-a'), ca } },
        'ws://127.0.0.1:0/mqtt',
        { url: '127.0.0.1:0', proxyProtocol: ['127.0.0.1'] },
      ],
      allowAnonymous: true,
    });
    const warn = mock.method(node.parts.logger, 'warn');
    const [secure = '', mutual = '', web = '', balanced = ''] = broker.urls;
    const older = { ca, maxVersion: 'TLSv1.2' } as const;
    assert.equal(((await real.connect(secure, older)).stream as TLSSocket).getProtocol(), 'TLSv1.2');
    const tooOld = { ca, minVersion: 'TLSv1', maxVersion: 'TLSv1.1', ciphers: 'DEFAULT@SECLEVEL=0' } as const;
    for (const [url, options, reason] of [
      [secure, tooOld, 'TLS failed: ERR_SSL_UNSUPPORTED_PROTOCOL'],
      [mutual, { ca }, 'it has no valid certificate of tls.ca'],
      [web.replace('ws', 'mqtt'), {}, 'this listener expects WebSocket'],
      [web.replace('/mqtt', '/other'), {}, 'the path must be /mqtt'],
      [balanced, {}, 'it sent no valid PROXY header'],
    ] as const) {
      await assert.rejects(real.connect(url, options));
      await eventually(reason, () =>
        warn.mock.calls.some((call) => call.arguments[1]?.['reason']?.toString().startsWith(reason)),
      );
    }
  });

  it('read no address and no login from the headers of a WebSocket', async () => {
    const seen: unknown[] = [];
    const { url } = await real.start({
      listen: 'ws://127.0.0.1:0',
      authenticate: ({ remote, user, password, certificate }) => {
        seen.push(remote.split(':')[0], user, password, certificate);
        return { kind: 'admitted' };
      },
    });
    const headers = { 'x-forwarded-for': '192.0.2.7', authorization: 'Bearer a.b.c', cookie: 'token=a.b.c' };
    await real.connect(`${url}/?token=a.b.c`, { wsOptions: { headers } });
    assert.deepEqual(seen, ['127.0.0.1', undefined, undefined, undefined]);
  });

  it('replace the socket file of a dead process, but not that of a running one', async () => {
    const path = real.file('socket');
    const dead = createServer().listen(real.file('dead'));
    await once(dead, 'listening');
    linkSync(real.file('dead'), path);
    dead.close();
    await real.start({ listen: `unix:${path}` });
    await assert.rejects(real.start({ listen: `unix:${path}` }), { code: 'address-in-use' });
    const socket = connect(path);
    socket.write(hello);
    assert.deepEqual(await once(socket, 'data'), [welcome]);
    socket.destroy();
  });

  it('close a connection that never finishes its handshake', async () => {
    const { url, node } = await real.start({ listen: 'ws://127.0.0.1:0', connectTimeoutMs: 20 });
    await once(connect(Number(new URL(url).port), '127.0.0.1').resume(), 'close');
    await eventually('it is counted', () => node.metricsText().includes('handshakesFailed"} 1'));
  });

  it('redirect the clients of a stopping node to a listener with the same transport', async () => {
    const stays = await real.start({ listen: ['127.0.0.1:0', { url: 'ws://127.0.0.1:0', advertise: 'b.example:80' }] });
    const stops = await real.start({ listen: ['ws://127.0.0.1:0', '127.0.0.1:0'] }, { seeds: [stays.node.address] });
    const ends = (await Promise.all(stops.broker.urls.map((url) => real.connect(url)))).map(nextDisconnect);
    await eventually('both brokers', () => stops.node.rpc.instances('scalebus.mqtt').length === 2);
    await stops.broker.stop();
    assert.deepEqual(
      (await Promise.all(ends)).map(({ properties }) => properties?.serverReference),
      ['b.example:80', stays.broker.address],
    );
  });

  it('drop messages for a subscriber that does not read, and serve the others', async () => {
    const { broker, url } = await real.start({ bufferedBytesMax: 100_000, queueMax: 10 });
    const [slow, quick] = [await real.connect(url), await real.connect(url)];
    for (const client of [slow, quick]) await client.subscribeAsync('big', { qos: 1 });
    slow.stream.unpipe().pause();
    for (let count = 0; count < 400; count += 1) {
      const got = nextMessage(quick);
      quick.publish('big', Buffer.alloc(100_000, `${count} `), { qos: count % 2 === 0 ? 0 : 1 });
      assert.ok((await got).startsWith(`big ${count} `));
    }
    // The rest fits into the buffers of the system.
    const { droppedNotReading, droppedFull } = broker.stats();
    assert.ok(droppedNotReading > 100 && droppedFull > 100, `${droppedNotReading}, ${droppedFull}`);
  });
});

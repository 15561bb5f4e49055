/** The config files of the guides to the broker, with real clients. */
import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { type AddressInfo, connect, type Socket } from 'node:net';
import { resolve } from 'node:path';
import { SignJWT } from 'jose';
import { generate } from 'mqtt-packet';
import { buildTimeoutMs } from '../../integration/built-package.ts';
import { GuideReader, type Job, untilPrinted } from '../../integration/guides/guide-reader.ts';
import { codeOf, RealBrokers } from '../../integration/real-brokers.ts';
import { skipWithout } from '../needs.ts';

const anna = { username: 'anna', password: 'secret' };

function describeGuide(page: string, define: (reader: GuideReader, real: RealBrokers) => void): void {
  describe(`the listeners of the guide ${page}`, function guide() {
    this.timeout(buildTimeoutMs);
    before(function needs() {
      skipWithout(this, ['sh', '-c', 'command -v mosquitto_pub mosquitto_passwd && openssl version && curl -V']);
    });
    const real = new RealBrokers();
    define(new GuideReader(page), real);
  });
}

async function startNode(reader: GuideReader, config: string): Promise<Job> {
  await reader.type('mosquitto_passwd -c -b passwords anna secret');
  await reader.save('node.yaml', config);
  const node = await reader.node('scalebus node --config node.yaml');
  await untilPrinted(node, /^mqtt /m);
  return node;
}

describeGuide('mqtt-broker', (reader, real) => {
  it('accept messages and respond to queries over HTTP', async () => {
    const [command, publish, read] = reader.lines('http', 3);
    await reader.nodeWithToken('scalebus node --mqtt 127.0.0.1:1883 --http 127.0.0.1:7780');
    await reader.type(command);
    await reader.type(publish);
    await reader.repeat(read, new RegExp(`"room/fan".*"base64":"${btoa('off')}"`));
    assert.equal(await reader.type("mosquitto_sub -i me -c -q 1 -t room/light -C 1 -F '%q %r %p'"), '1 1 on\n');
    await real.connect(await reader.local('mqtt://127.0.0.1:1883'), { clientId: 'other' });
    await reader.repeat(
      `curl -H "authorization: Bearer $TOKEN" '127.0.0.1:7780/api/clients?clientId=me'`,
      /"connected":false/,
    );
    const answer = await reader.type(
      `curl -H "authorization: Bearer $TOKEN" '127.0.0.1:7780/api/clients?clientId=other'`,
    );
    assert.deepEqual(answer.match(/"connected":\w+/g), ['"connected":true']);
  });

  it('serve TLS with a self-signed certificate, WebSocket and a socket file, and connect devices', async () => {
    const path = resolve('mqtt.sock');
    const toLocal = (text: string): string =>
      text.replace('8883', '1884').replace('8084', '8083').replace('/tmp/mqtt.sock', path);
    const [first, second, publish = ''] = reader.lines('self-signed', 3);
    await reader.type(`${first}\n${second}`);
    await startNode(reader, toLocal(reader.block('tls.yaml')));
    const bus = await reader.listen("scalebus sub '/**'");
    await reader.type(toLocal(publish));
    const ca = readFileSync('fullchain.pem');
    const page = await real.connect(await reader.local('wss://127.0.0.1:8083/mqtt'), { ...anna, ca });
    await page.publishAsync('page', 'x');
    await (await real.connect(`mqtt+unix://${path}`, anna)).publishAsync('boiler/b1/report', '{"t":1}');
    for (const topic of ['/mqtt/room/kitchen', '/mqtt/page', '/device/boiler/b1/message/property/report']) {
      await untilPrinted(bus, new RegExp(`^${topic} `, 'm'));
    }
    assert.equal(await codeOf(real.connect(await reader.local('mqtts://127.0.0.1:1884'), { ca })), 0x86);
  });
});

describeGuide('mqtt-sessions', (reader) => {
  it('learn the address of a client from the load balancer, and do not log its health checks', async () => {
    reader.env['SCALEBUS_KEY'] = 'the secret of this cluster';
    // The other two nodes do not run, so this one is the only voter.
    const config = reader.block('balanced.yaml').replace(/^registry: .*$/m, 'registry: true');
    const node = await startNode(reader, config.replaceAll('10.0.0.', '127.0.0.'));
    const port = Number(await reader.local('1883'));
    const dial = (localAddress: string): Socket => {
      const socket = connect({ host: '127.0.0.1', port, localAddress }).resume();
      reader.onEnd(() => socket.destroy());
      return socket;
    };
    const header = 'PROXY TCP4 192.0.2.7 192.0.2.1 4711 1883\r\n';
    for (const check of ['', header]) await once(dial('127.0.0.100').end(check), 'close');
    const client = dial('127.0.0.100');
    client.write(header);
    client.write(generate({ cmd: 'connect', clientId: 'me', username: 'anna', password: Buffer.from('secret') }));
    await reader.repeat('scalebus client info me', /on broker1[^]*from 192\.0\.2\.7:4711/);
    assert.doesNotMatch(node.text(), /handshake|192\.0\.2\.7/);
    await once(dial('127.0.0.1'), 'close');
    await untilPrinted(node, /its address is not in the option proxyProtocol/);
  });
});

describeGuide('mqtt-access', (reader, real) => {
  it('authenticate accounts, users from a file and tokens, and deny everything to a token without permissions', async () => {
    const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    const keys = JSON.stringify({ keys: [publicKey.export({ format: 'jwk' })] });
    const issuer = createServer((_request, response) => response.end(keys)).listen(0, '127.0.0.1');
    reader.onEnd(() => issuer.close().closeAllConnections());
    await once(issuer, 'listening');
    const origin = `http://127.0.0.1:${(issuer.address() as AddressInfo).port}`;
    const accounts = 'accounts: { hall: { key: the key of the hall, publish: [/mqtt/hall/**] } }';
    await reader.save('acl', '');
    await startNode(reader, `${reader.block('logins.yaml').replace('https://login.example', origin)}\n${accounts}`);
    const url = await reader.local('mqtt://127.0.0.1:1883');
    const publishAs = (username: string, password: string): Promise<unknown> =>
      codeOf(real.connect(url, { username, password }).then((one) => one.publishAsync('hall/a', '', { qos: 1 })));
    const withToken = async (claims: object): Promise<unknown> => {
      const token = new SignJWT({ sub: 'ben', aud: 'mqtt', ...claims }).setProtectedHeader({ alg: 'ES256' });
      return publishAs('any', await token.sign(privateKey));
    };
    assert.deepEqual([await publishAs('hall', 'the key of the hall'), await publishAs('anna', 'secret')], [0, 0x87]);
    const acl = { pub: ['hall/#'] };
    assert.deepEqual(await Promise.all([{ acl }, {}, { acl, aud: 'web' }].map(withToken)), [0, 0x87, 0x86]);

    await reader.type('mosquitto_passwd -b passwords cleo other');
    await reader.save('acl', 'pattern write hall/a');
    await reader.repeat('mosquitto_pub -V 5 -q 1 -u cleo -P other -t hall/a -m 1 -d', /received PUBACK.*RC:(?:0|16)\b/);
    assert.equal(await publishAs('anna', 'secret'), 0);
  });
});

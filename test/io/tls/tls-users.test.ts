/** Every part that has the option `tls` reads the same fields. */
import assert from 'node:assert/strict';
import { createPrivateKey, generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { createServer as createHttpsServer, get } from 'node:https';
import type { AddressInfo, Server } from 'node:net';
import { connect, createServer, type TLSSocket } from 'node:tls';
import { SignJWT } from 'jose';
import { until } from '../../../bench/harness/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { connectGuest, createConsole, startListener } from '../../../src/index.ts';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';
import { WatchedTls } from '../../../src/io/tls/certificates.ts';
import type { ClientTls } from '../../../src/io/tls/tls-options.ts';
import { findStore } from '../../../src/state/registry/find-store.ts';
import { runRuleText } from '../../features/rules/cluster-rules.ts';
import { codeOf, RealBrokers } from '../../integration/real-brokers.ts';
import { tlsFile } from '../../integration/transport-fixture.ts';

const passphrase = 'open sesame';
const ca = tlsFile('cluster-ca.pem');

/** A certificate with its encrypted key. */
function identityOf(name: string): { cert: string; key: string; passphrase: string } {
  const encoding = { type: 'pkcs8', format: 'pem', cipher: 'aes-256-cbc', passphrase } as const;
  const key = createPrivateKey(tlsFile(`${name}-key.pem`)).export(encoding);
  return { cert: tlsFile(`${name}.pem`), key, passphrase };
}

describe('the option tls @slow', () => {
  const real = new RealBrokers();
  /** Its certificate does not name the address, and it demands one of its clients. */
  const ofServer = { ...identityOf('node-b'), ca, requestCert: true };
  const ofClient = { ...identityOf('node-a'), ca, servername: 'b.example' };
  const inFiles = <Tls extends { ca: string; cert: string; key: string }>(tls: Tls): Tls => ({
    ...tls,
    ca: real.file('ca.pem', tls.ca),
    cert: real.file('cert.pem', tls.cert),
    key: real.file('key.pem', tls.key),
  });

  async function listen(server: Server): Promise<string> {
    server.on('connection', (socket) => real.onEnd(() => socket.destroy()));
    real.onEnd(() => server.close());
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return `127.0.0.1:${(server.address() as AddressInfo).port}`;
  }

  /** Resolves with the name of the first client that has accepted the server. */
  async function nameOfClient(dial: (address: string) => Promise<unknown>): Promise<unknown> {
    const server = createServer(ofServer, (socket) => socket.on('error', () => socket.destroy()));
    const address = await listen(server);
    const [[socket]] = await Promise.all([once(server, 'secureConnection'), dial(address)]);
    return (socket as TLSSocket).getPeerCertificate().subject.CN;
  }

  const serveJson = (answer: object): Promise<string> =>
    listen(createHttpsServer(ofServer, (_, response) => response.end(JSON.stringify(answer))));

  it('lets the HTTP login trust a private authority, and only the right name', async () => {
    const url = `https://${await serveJson({ result: 'allow' })}`;
    const logsIn = async (tls: ClientTls): Promise<boolean> => {
      const broker = await real.start({ logins: [{ kind: 'http', url, tls }] });
      return (await codeOf(real.connect(broker.url, { username: 'u', password: 'p' }))) === 0;
    };
    assert.equal(await logsIn(inFiles(ofClient)), true);
    assert.equal(await logsIn({ ...ofClient, servername: 'other' }), false);
    assert.equal(await logsIn({ ...identityOf('node-a'), servername: 'b.example' }), false);
    assert.equal(await logsIn({ ...identityOf('node-a'), verify: false }), true);
  });

  it('lets the JWT login fetch its keys', async () => {
    const { publicKey, privateKey } = generateKeyPairSync('ed25519');
    const jwksUrl = `https://${await serveJson({ keys: [publicKey.export({ format: 'jwk' })] })}`;
    const { url } = await real.start({ logins: [{ kind: 'jwt', jwksUrl, tls: inFiles(ofClient) }] });
    const password = await new SignJWT({ sub: 'u' }).setProtectedHeader({ alg: 'EdDSA' }).sign(privateKey);
    assert.equal(await codeOf(real.connect(url, { username: 'u', password })), 0);
  });

  for (const type of ['etcd', 'zookeeper'] as const) {
    it(`is used for ${type}`, async () => {
      const name = await nameOfClient(async (servers) => {
        const context = { nodeName: 'a', clock: new NodeClock(), logger: silentLogger, timeoutMs: 5000 };
        const backend = await findStore({ [type]: { servers, tls: inFiles(ofClient) } })?.connect(context);
        const asked = Promise.allSettled([backend?.get('/a', false)]);
        real.onEnd(() => Promise.all([backend?.close(), asked]));
      });
      assert.equal(name, 'node-a');
    });
  }

  it('prevents a node from starting if a file for its registry is missing', async () => {
    const registry = { etcd: { servers: '127.0.0.1:2379', tls: { ca: real.file('missing.pem') } } };
    await assert.rejects(real.start({}, { registry }), { code: 'invalid-options', message: /missing\.pem/ });
  });

  it('is used by a listener that connects to a device', async () => {
    const { node } = await real.start();
    const tls = inFiles(ofClient);
    assert.equal(await nameOfClient((address) => startListener(node, { connect: `tls://${address}`, tls })), 'node-a');
  });

  const steps = {
    http: (address: string) => `http: { url: 'https://${address}'`,
    webhook: (address: string) => `notify: { text: hot, webhook: 'https://${address}'`,
    mail: (address: string) =>
      `notify: { text: hot, mail: { server: 'smtps://${address}', from: a@x.test, to: b@x.test }`,
  };
  for (const [kind, stepOf] of Object.entries(steps)) {
    it(`is used by a rule for ${kind}`, async () => {
      const { node } = await real.start();
      const name = await nameOfClient(async (address) => {
        await runRuleText(node, `name: r\nfrom: /in\n${stepOf(address)}, tls: ${JSON.stringify(ofClient)} }`);
        node.bus.publish('/in', 1);
      });
      assert.equal(name, 'node-a');
    });
  }

  it('does not let a rule name a file of the node', async () => {
    const { node } = await real.start();
    const text = "name: r\nfrom: /in\nhttp: { url: 'https://x.test', tls: { key: /etc/node.key } }";
    await assert.rejects(async () => runRuleText(node, text), /PEM text/);
  });

  it('decrypts an encrypted key for links, guests, the broker and device listeners', async () => {
    const tls = inFiles({ ...identityOf('node-a'), ca });
    const { node, broker } = await real.start({ listen: 'mqtts://127.0.0.1:0', tls }, { name: 'node-a', tls });
    const guest = await connectGuest({ addresses: [node.address], tls });
    real.onEnd(() => guest.stop());
    assert.equal(guest.host.name, 'node-a');
    const listener = await startListener(node, { listen: 'tls://127.0.0.1:0', tls });
    for (const address of [broker.address, listener.address]) {
      const socket = connect({ host: '127.0.0.1', port: Number(address.split(':')[1]), ...identityOf('node-b'), ca });
      await once(socket, 'secureConnect');
      socket.destroy();
    }
    await assert.rejects(real.start({}, { tls: { ...tls, passphrase: 'wrong' } }), { code: 'invalid-options' });
  });

  it('lets a node refuse a revoked certificate', async () => {
    const own = { ...identityOf('revoked'), ca: tlsFile('device-ca.pem') };
    const admits = async (crl: string): Promise<boolean> => {
      const { node } = await real.start({}, { name: 'revoked', tls: { ...own, crl: tlsFile(crl) } });
      return (await codeOf(connectGuest({ addresses: [node.address], tls: own }).then((guest) => guest.stop()))) === 0;
    };
    assert.deepEqual([await admits('empty-crl.pem'), await admits('device-crl.pem')], [true, false]);
  });

  it('makes the console require client certificates only with mutual', async () => {
    const { node } = await real.start();
    const answers = async (mutual: { mutual?: true }, own: object): Promise<boolean> => {
      const web = createConsole(node, { listen: '127.0.0.1:0', tls: { ...identityOf('node-a'), ca, ...mutual } });
      await web.start();
      const code = await codeOf(once(get(web.url, { ca, agent: false, ...own }), 'response'));
      await web.stop();
      return code === 0;
    };
    assert.equal(await answers({}, {}), true);
    assert.equal(await answers({ mutual: true }, {}), false);
    assert.equal(await answers({ mutual: true }, identityOf('node-b')), true);
  });

  it('gives a client the current content of the files, even after one was missing', async () => {
    const path = real.file('late.pem');
    const watched = new WatchedTls({ ca: path }, { clock: new NodeClock(), logger: silentLogger });
    real.onEnd(() => watched.stop());
    await assert.rejects(watched.current(), { code: 'invalid-options', message: /late\.pem/ });
    real.file('late.pem', ca);
    assert.deepEqual(await watched.current(), { ca });
    real.file('late.pem', tlsFile('stranger-ca.pem'));
    await until('the new authority', async () => (await watched.current()).ca === tlsFile('stranger-ca.pem'));
  });
});

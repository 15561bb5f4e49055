import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import mqtt from 'mqtt';
import { generate } from 'mqtt-packet';
import { bytesToText } from '../../src/base/text.ts';
import { loadDevices } from '../../src/features/devices/api/directory.ts';
import { auditOf } from '../../src/host/node-audit.ts';
import {
  type Authenticate,
  type ClusterNode,
  createConsole,
  createMqttBroker,
  createMqttGateway,
  createNode,
  startListener,
} from '../../src/index.ts';

type LogIn = (password: string, username?: string) => Promise<boolean>;

const authenticate: Authenticate = ({ password = new Uint8Array() }) =>
  bytesToText(password) === 'right'
    ? { kind: 'admitted', allows: () => true }
    : { kind: 'refused', reason: 'bad-credentials' };

const byMqtt =
  (address: string): LogIn =>
  (password, username = 'anna') =>
    mqtt.connectAsync(`mqtt://${address}`, { username, password, reconnectPeriod: 0 }, false).then(
      (client) => client.endAsync().then(() => true),
      () => false,
    );

const byHttp =
  (url: string, more: RequestInit = {}): LogIn =>
  async (password, username = 'anna') =>
    (await fetch(url, { ...more, headers: { authorization: `Basic ${btoa(`${username}:${password}`)}` } })).ok;

const ways: Readonly<Record<string, (node: ClusterNode, hook?: Authenticate) => Promise<LogIn>>> = {
  console: async (node) => {
    const started = createConsole(node, { listen: '127.0.0.1:0', users: { anna: 'right' } });
    await started.start();
    return byHttp(`${started.url}api/members`);
  },
  broker: async (node, hook = authenticate) => {
    const broker = createMqttBroker(node, { listen: '127.0.0.1:0', slots: 4, authenticate: hook });
    await broker.start();
    return byMqtt(broker.address);
  },
  gateway: async (node, hook = authenticate) => {
    const gateway = createMqttGateway(node, { listen: '127.0.0.1:0', authenticate: hook });
    await gateway.start();
    return byMqtt(gateway.address);
  },
  'device listener': async (node, hook = authenticate) => {
    const { address } = await startListener(node, { listen: 'http://127.0.0.1:0', authenticate: hook });
    return byHttp(`http://${address}/room/r1/report`, { method: 'POST', body: '{}' });
  },
};

describe('wrong secrets', () => {
  let node: ClusterNode;

  beforeEach(async () => {
    node = createNode({ port: 0, seeds: [], logger: false });
    await node.start();
  });
  afterEach(() => node.stop());

  for (const [name, open] of Object.entries(ways)) {
    it(`are rate-limited and audited at the ${name}`, async () => {
      const logIn = await open(node);
      for (let count = 0; count < 20; count += 1) assert.equal(await logIn(`guess ${count}`), false);
      assert.equal(await logIn('right'), false);
      const results = auditOf(node)
        .read('anna', 100)
        .map(({ result }) => result);
      assert.deepEqual(results, ['overloaded', ...Array.from({ length: 20 }, () => 'unauthorized')]);
    });
  }

  for (const [name, open] of Object.entries(ways)) {
    if (name === 'console') continue;
    it(`include one that is replaced during its check at the ${name}, unless the hook itself replaced it`, async () => {
      // A command uses the directory itself.
      let putter: Pick<ClusterNode['devices'], 'put'> = await loadDevices(node);
      let count = 0;
      const renew = (): Promise<unknown> => putter.put('room/r1', { secrets: { password: `p${(count += 1)}` } });
      await renew();
      const logIn = await open(node, async (attempt) => {
        const admission = await node.devices.authenticate(attempt);
        if (admission.kind === 'admitted') await renew();
        return admission;
      });
      const results = [await logIn('p1', 'room/r1')];
      putter = node.devices;
      for (const password of ['p2', 'p3', 'p2']) results.push(await logIn(password, 'room/r1'));
      assert.deepEqual(results, [false, true, true, false]);
    });
  }

  it('are counted even if shaped like a token, at a listener that accepts tokens and passwords', async () => {
    const logins = [{ kind: 'jwt', secret: 'a secret for tokens, with 32 bytes' }, { kind: 'accounts' }] as const;
    const broker = createMqttBroker(node, { listen: '127.0.0.1:0', logins, slots: 4 });
    await broker.start();
    const logIn = byMqtt(broker.address);
    for (let count = 0; count <= 20; count += 1) await logIn(`eyJhbGc.${'a'.repeat(60)}.${count}`);
    assert.equal(auditOf(node).read('anna', 1)[0]?.result, 'overloaded');
  });

  for (const [name, open] of Object.entries(ways)) {
    if (name === 'console') continue;
    it(`are rate-limited separately if they are expired tokens, which lock nobody out at the ${name}`, async () => {
      let checks = 0;
      const logIn = await open(node, (attempt) => ((checks += 1), authenticate(attempt)));
      const claims = Buffer.from('{"sub":"anna","exp":1000}').toString('base64url');
      for (let count = 0; count < 22; count += 1) {
        assert.equal(await logIn(`eyJhbGc.${claims}.${'a'.repeat(43)}${count}`), false);
      }
      assert.deepEqual([checks, await logIn('right')], [20, true]);
    });
  }

  it('are attributed to the client address from a load balancer', async () => {
    const { address } = await startListener(node, {
      listen: 'http://127.0.0.1:0',
      authenticate,
      proxyProtocol: ['127.0.0.1'],
    });
    const socket = connect(Number(address.split(':')[1]), '127.0.0.1');
    socket.write('PROXY TCP4 192.0.2.7 192.0.2.1 4711 80\r\n');
    socket.write(`GET /room/r1/command HTTP/1.1\r\nauthorization: Basic ${btoa('anna:guess')}\r\n\r\n`);
    assert.match(String(await once(socket, 'data')), /^HTTP\S+ 401/);
    socket.destroy();
    assert.equal(auditOf(node).read('anna', 1)[0]?.from, '192.0.2.7');
  });

  it('are attributed to the client address from a load balancer at the MQTT gateway', async () => {
    const options = { listen: '127.0.0.1:0', proxyProtocol: ['127.0.0.1'] };
    assert.throws(() => createMqttGateway(node, options), { code: 'insecure-address' });
    const gateway = createMqttGateway(node, { ...options, authenticate });
    await gateway.start();
    const socket = connect(Number(gateway.address.split(':')[1]), '127.0.0.1');
    socket.write('PROXY TCP4 192.0.2.7 192.0.2.1 4711 1883\r\n');
    socket.write(generate({ cmd: 'connect', clientId: 'b1', username: 'anna', password: Buffer.from('guess') }));
    await once(socket, 'data');
    socket.destroy();
    assert.equal(auditOf(node).read('anna', 1)[0]?.from, '192.0.2.7');
  });

  it('are attributed to a forwarded device address only if the proxy is trusted', async () => {
    const headers = { authorization: `Basic ${btoa('anna:guess')}`, 'x-forwarded-for': '192.0.2.9, 2001:db8::7' };
    for (const proxy of ['192.0.2.1', '127.0.0.1']) {
      const options = { listen: 'http://127.0.0.1:0', authenticate, trustedProxies: [proxy] };
      const { address } = await startListener(node, options);
      assert.equal((await fetch(`http://${address}/room/r1/command`, { headers })).status, 401);
    }
    const refused = auditOf(node).read('anna', 10);
    assert.deepEqual(
      refused.map(({ from }) => from),
      ['2001:db8::7', '127.0.0.1'],
    );
  });
});

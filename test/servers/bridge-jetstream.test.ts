import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createConnection } from 'node:net';
import { pipeline } from 'node:stream';
import { createServer } from 'node:tls';
import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { freePort } from '../../bench/harness/ports.ts';
import { checkBridgeEnd } from '../../src/testing/index.ts';
import {
  assertExactlyOnce,
  EndRig,
  guideFile,
  readTls,
  tlsFiles,
} from '../features/bridges/connectors/connector-rig.ts';
import { checkContract } from '../features/bridges/contract/contract.ts';
import { eventually } from '../integration/process-fixture.ts';
import { skipWithout } from './needs.ts';
import { startServer } from './small-server.ts';

describe('a bridge to a real JetStream', () => {
  const rig = new EndRig();
  const login = { username: 'plant', password: 'secret', ssl: { cacertfile: tlsFiles.ca } };
  before(function check() {
    skipWithout(this, ['/usr/sbin/nats-server', '--version']);
  });

  async function start() {
    const port = await freePort();
    const conf = `listen: 127.0.0.1:${port}\nmax_payload: 50000\njetstream { store_dir: data }\nauthorization { user: plant, password: secret, timeout: 30 }
      tls { cert_file: "${tlsFiles.cert}", key_file: "${tlsFiles.key}", timeout: 30 }`;
    const server = await startServer(port, ['/usr/sbin/nats-server', '-c', 'conf'], { conf });
    rig.onEnd(() => server.remove());
    const connection = await connect({
      servers: `127.0.0.1:${port}`,
      user: 'plant',
      pass: 'secret',
      tls: { caFile: tlsFiles.ca },
      reconnectTimeWait: 50,
      maxReconnectAttempts: -1,
    });
    rig.onEnd(() => connection.close());
    const manager = await jetstreamManager(connection, { timeout: 30_000 });
    for (const name of ['out', 'readings', 'orders']) {
      await manager.streams.add({ name, subjects: [`${name}.>`], max_msg_size: 10_000, allow_rollup_hdrs: true });
    }
    const client = manager.jetstream();
    const read = async (stream: string) => {
      await eventually('the client is connected', () =>
        connection.rtt().then(
          () => true,
          () => false,
        ),
      );
      const records = [];
      for await (const message of await (await client.consumers.get(stream)).consume()) {
        records.push({
          id: message.headers?.get('Nats-Msg-Id') ?? '',
          position: message.headers?.get('scalebus-position') ?? '',
          key: message.subject.replaceAll('.', '/'),
          value: message.json(),
        });
        if (message.info.pending === 0) break;
      }
      return records;
    };
    return {
      server,
      connection,
      manager,
      client,
      read,
      fields: { server: `nats://127.0.0.1:${port}`, ...login, forwards: [{ from: '/out/**' }] },
    };
  }

  checkBridgeEnd(
    { describe, it },
    'JetStream with TLS',
    async () => {
      const { server, client, read, fields } = await start();
      return {
        ...rig.fixture,
        fields: { ...fields, subscription: [{ remote_topic: 'orders.>', to: '/in' }] },
        stored: () => read('out'),
        refused: 'x'.repeat(20_000),
        wrongLogin: { password: 'expired' },
        hang: (isHanging) => server.signal(isHanging ? 'SIGSTOP' : 'SIGCONT'),
        put: async (values) => {
          await Promise.all(values.map((value) => client.publish('orders.new', JSON.stringify(value))));
        },
      };
    },
    { receives: true },
  );

  checkContract('jetstream', rig, async () => {
    const { server, manager, client, read, fields } = await start();
    for (const name of ['first', 'second']) await manager.streams.add({ name, subjects: [`${name}.>`] });
    await manager.streams.add({ name: 'full', max_msgs: 1, discard: 'new' });
    await client.publish('full', '0');
    return {
      fields,
      forward: (place) => ({ remote_topic: `{value.n < 0 ? 'full' : '${place}.all'}` }),
      stored: async (place) => (await read(place)).map(({ value }) => value),
      poison: { n: -1 },
      refuse: (isRefusing) => manager.streams.update('first', { max_msgs: isRefusing ? 7 : -1, discard: 'new' }),
      refusal: /maximum messages exceeded/,
      isPipelined: true,
      stall: (isStalled) => server.signal(isStalled ? 'SIGSTOP' : 'SIGCONT'),
      kill: () => server.kill(),
      start: () => server.start(),
    };
  });

  it('runs the file of the guide', async () => {
    const { server, client, read } = await start();
    const orders = rig.collect('/jetstream/orders/new');
    await rig.start({ ...guideFile('jetstream', 'jetstream', server.port).fields, ...login });
    await rig.report('b1', { temperature: 20 });
    await client.publish('orders.new', '{"item":"boiler"}');
    await rig.until(({ counters }) => counters.delivered === 1 && orders.length > 0);
    assert.deepEqual([orders, (await read('readings'))[0]?.key], [[{ item: 'boiler' }], 'readings/boiler/b1']);
  });

  it('tests its login without creating a message or a consumer', async () => {
    const { server, manager, fields } = await start();
    const test = async (own: object = {}): Promise<string> =>
      (await rig.test({ ...fields, subscription: [{ remote_topic: 'orders.>', to: '/in' }], ...own })).join();
    assert.equal(await test(), 'true,');
    assert.match(await test({ password: 'expired' }), /^false,.*Authorization/);
    assert.match(await test({ ssl: undefined }), /^false,.*certificate/);
    assert.match(await test({ domain: 'away' }), /^false,no JetStream answers in the domain away/);
    assert.match(await test({ subscription: [{ remote_topic: 'none.>', to: '/in' }] }), /^false,no stream/);
    const states = (await manager.streams.list().next()).map(({ state }) => state.messages + state.consumer_count);
    assert.deepEqual(states, [0, 0, 0]);
    server.signal('SIGSTOP');
    const silent = await test({ connectTimeoutMs: 200 }).finally(() => server.signal('SIGCONT'));
    assert.equal(silent, 'false,no answer within 200 ms');
  });

  it('reads and writes the streams of another domain, through a leaf node', async () => {
    const [hubPort, leafPort, linkPort] = [await freePort(), await freePort(), await freePort()];
    for (const [port, domain, leafnodes] of [
      [hubPort, 'hub', `listen: 127.0.0.1:${linkPort}`],
      [leafPort, 'plant', `remotes: [{ url: "nats://127.0.0.1:${linkPort}" }]`],
    ] as const) {
      const conf = `listen: 127.0.0.1:${port}\njetstream { store_dir: data, domain: ${domain} }\nleafnodes { ${leafnodes} }`;
      const server = await startServer(port, ['/usr/sbin/nats-server', '-c', 'conf'], { conf });
      rig.onEnd(() => server.remove());
    }
    const hub = await connect({ servers: `127.0.0.1:${hubPort}` });
    rig.onEnd(() => hub.close());
    await (await jetstreamManager(hub)).streams.add({ name: 'out', subjects: ['out.>'] });
    const got = rig.collect('/in');
    const fields = { server: `nats://127.0.0.1:${leafPort}`, subscription: [{ remote_topic: 'out.>', to: '/in' }] };
    await rig.start({ ...fields, domain: 'other' });
    await rig.fails(/no JetStream answers in the domain other/);
    await rig.start({ ...fields, domain: 'hub' });
    await rig.node.bridges.start('writer', { server: fields.server, domain: 'hub', forwards: ['/out/**'] });
    await rig.node.bridges.send('writer', '/out/a', 7);
    await rig.until(() => got.length > 0);
    assert.deepEqual(got, [7]);
    await assert.rejects(rig.start({ ...fields, domain: 'a.b' }), /domain/);
  });

  it('starts with a TLS handshake on request, and encodes what NATS does not allow in a header', async () => {
    const port = await freePort();
    const conf = `listen: 127.0.0.1:${port}\njetstream { store_dir: data }\nallow_non_tls: true
      tls { cert_file: "${tlsFiles.cert}", key_file: "${tlsFiles.key}" }`;
    const server = await startServer(port, ['/usr/sbin/nats-server', '-c', 'conf'], { conf });
    rig.onEnd(() => server.remove());
    // The server of Debian is too old for `handshake_first`.
    const front = createServer(readTls(), (socket) =>
      pipeline(socket, createConnection(port, '127.0.0.1'), socket, () => socket.destroy()),
    );
    const frontPort = await freePort();
    await once(front.listen(frontPort, '127.0.0.1'), 'listening');
    rig.onEnd(() => front.close());
    const connection = await connect({ servers: `127.0.0.1:${port}`, tls: null });
    rig.onEnd(() => connection.close());
    const { streams } = await jetstreamManager(connection);
    await streams.add({ name: 'out', subjects: ['out.>'] });
    await rig.start({
      server: `nats://127.0.0.1:${frontPort}`,
      ssl: login.ssl,
      handshake_first: true,
      forwards: ['/out/**'],
    });
    await rig.node.bridges.send('test', '/out/a', 1, { headers: { '锅 a:b': 'x\ny' } });
    await rig.settled(1);
    assert.equal((await streams.getMessage('out', { seq: 1 }))?.header.get('%E9%94%85%20a%3Ab'), 'x%0Ay');
  });

  it('cannot inject server commands, and delays only a subject without a stream', async () => {
    const { manager, read, fields } = await start();
    await rig.start({
      ...fields,
      retry: { attempts: 1000 },
      forwards: [{ from: '/out/**', remote_topic: '{value.to}' }],
    });
    await rig.send('/out/waiting', { to: 'later' });
    await rig.send('/out/a', ...['out.a', '$JS.API.INFO', 'out.a b', 'out.*', 'out..a'].map((to) => ({ to })), {
      to: 'out.a',
      text: 'x'.repeat(60_000),
    });
    await rig.node.bridges.send('test', '/out/a', { to: 'out.a' }, { headers: { 'Nats-Rollup': 'all' } });
    await rig.settled(2, 5);
    assert.equal((await read('out')).length, 2);
    await manager.streams.add({ name: 'later' });
    await rig.settled(3, 5);
  });

  it('drops a message that only a plain subscriber receives', async () => {
    const { connection, fields } = await start();
    connection.subscribe('plain');
    await connection.flush();
    await rig.start({ ...fields, send_timeout: '1s', retry: { attempts: 1 } });
    await rig.send('/plain', 1);
    await rig.until(({ trouble = '' }) => trouble.includes('no stream'));
    await rig.send('/out/a', 2);
    await rig.settled(1, 1);
  });

  it('notifies the server that a slow handler is still processing a message', async () => {
    const { connection, client, fields } = await start();
    const answers: string[] = [];
    connection.subscribe('$JS.ACK.>', { callback: (_, answer) => void answers.push(answer.string()) });
    rig.node.bus.subscribe('/in', () => eventually('a sign of progress', () => answers.length >= 2, 25_000));
    await client.publish('orders.new', '1');
    await rig.start({ ...fields, subscription: [{ remote_topic: 'orders.>', to: '/in' }] });
    await rig.until(() => answers.includes('+ACK'));
    assert.deepEqual(answers.slice(0, 2), ['+WPI', '+WPI']);
  });

  it('stores each message once while the server is killed and restarted', async () => {
    const { server, read, fields } = await start();
    await rig.start(fields);
    await rig.sendThroughOutage(10_000, server);
    const records = await read('out');
    assertExactlyOnce(records, 10_000);
    assert.equal(records.length, 10_000);
  });
});

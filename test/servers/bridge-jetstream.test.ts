import assert from 'node:assert/strict';
import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { freePort } from '../../bench/harness/ports.js';
import { checkBridgeEnd } from '../../src/testing/index.js';
import { assertExactlyOnce, EndRig, guideFile, tlsFiles } from '../features/bridges/ends/end-rig.js';
import { eventually } from '../integration/process-fixture.js';
import { skipWithout } from './needs.js';
import { startServer } from './small-server.js';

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
        put: async (values) =>
          void (await Promise.all(values.map((value) => client.publish('orders.new', JSON.stringify(value))))),
      };
    },
    { receives: true },
  );

  it('runs the file of the guide', async () => {
    const { server, client, read } = await start();
    const orders = rig.collect('/jetstream/orders/new');
    await rig.start({ ...guideFile('jetstream', 'jetstream', server.port).fields, ...login });
    await rig.report('b1', { temperature: 20 });
    await client.publish('orders.new', '{"item":"boiler"}');
    await rig.until(({ counters }) => counters.delivered === 1 && orders.length > 0);
    assert.deepEqual([orders, (await read('readings'))[0]?.key], [[{ item: 'boiler' }], 'readings/boiler/b1']);
  });

  it('gives the server no commands, and delays only a subject without a stream', async () => {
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

  it('gives up a message that only a plain subscriber hears', async () => {
    const { connection, fields } = await start();
    connection.subscribe('plain');
    await connection.flush();
    await rig.start({ ...fields, send_timeout: '1s', retry: { attempts: 1 } });
    await Promise.all([rig.send('/plain', 1), rig.send('/out/a', 2)]);
    await rig.settled(1, 1);
  });

  it('tells the server that a slow handler still has a message', async () => {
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

import assert from 'node:assert/strict';
import { createClient } from '@redis/client';
import { freePort } from '../../bench/harness/ports.ts';
import { checkBridgeEnd } from '../../src/testing/index.ts';
import { assertExactlyOnce, EndRig, guideFile, tlsFiles } from '../features/bridges/connectors/connector-rig.ts';
import { checkContract } from '../features/bridges/contract/contract.ts';
import { eventually } from '../integration/process-fixture.ts';
import { skipWithout } from './needs.ts';
import { startServer } from './small-server.ts';

describe('a bridge to a real Redis', () => {
  const rig = new EndRig();
  before(function check() {
    skipWithout(this, ['redis-server', '--version']);
  });

  async function start() {
    const [port, tlsPort] = [await freePort(), await freePort()];
    const tls = `tls-port ${tlsPort}\ntls-cert-file "${tlsFiles.cert}"\ntls-key-file "${tlsFiles.key}"\ntls-auth-clients no`;
    const server = await startServer(port, ['redis-server', './conf'], {
      conf: `bind 127.0.0.1\nport ${port}\nrequirepass secret\nappendonly yes\nappendfsync always\n${tls}`,
    });
    rig.onEnd(() => server.remove());
    const client = await createClient({ url: `redis://:secret@127.0.0.1:${port}` })
      .on('error', () => undefined)
      .connect();
    rig.onEnd(() => client.destroy());
    const read = async (stream: string) =>
      ((await client.xRange(stream, '-', '+')) ?? []).map(({ message }) => ({
        id: message['scalebus-id'] ?? '',
        position: message['scalebus-position'] ?? '',
        key: message['key'] ?? '',
        value: JSON.parse(message['payload'] ?? '') as unknown,
      }));
    const fields = {
      server: `rediss://127.0.0.1:${tlsPort}`,
      ssl: { cacertfile: tlsFiles.ca },
      password: 'secret',
      subscription: [{ remote_topic: 'in', to: '/in' }],
    };
    return { server, client, read, fields };
  }

  checkBridgeEnd(
    { describe, it },
    'Redis with TLS',
    async () => {
      const { server, client, read, fields } = await start();
      await client.set('text', 'no stream');
      return {
        ...rig.fixture,
        fields: { ...fields, forwards: [{ from: '/out/**', remote_topic: "{value.n < 0 ? 'text' : 'out'}" }] },
        stored: () => read('out'),
        refused: { n: -1 },
        wrongLogin: { password: 'expired' },
        hang: (isHanging) => server.signal(isHanging ? 'SIGSTOP' : 'SIGCONT'),
        put: async (values) => {
          await Promise.all(values.map((value) => client.xAdd('in', '*', { payload: JSON.stringify(value) })));
        },
      };
    },
    { receives: true },
  );

  checkContract('redis', rig, async () => {
    const { server, client, read, fields } = await start();
    await client.xAdd('exhausted', '18446744073709551615-18446744073709551615', { payload: '0' });
    return {
      fields: { ...fields, subscription: [] },
      forward: (place) => ({ remote_topic: `{value.n < 0 ? 'exhausted' : '${place}'}` }),
      stored: async (place) => (await read(place)).map(({ value }) => value),
      poison: { n: -1 },
      refuse: (isRefusing) => client.aclSetUser('default', isRefusing ? 'resetkeys' : 'allkeys'),
      refusal: /NOPERM/,
      isPipelined: true,
      stall: (isStalled) => server.signal(isStalled ? 'SIGSTOP' : 'SIGCONT'),
      kill: () => server.kill(),
      start: () => server.start(),
    };
  });

  it('runs the file of the guide', async () => {
    const { server, client, read } = await start();
    const [orders, news, alarms] = [rig.collect('/orders'), rig.collect('/news'), new Array<string>()];
    await client.subscribe('alarms', (text) => alarms.push(text));
    await rig.start({ ...guideFile('redis', 'redis', server.port).fields, password: 'secret' });
    await rig.report('b1', { temperature: 20 });
    await rig.send('/alarms/b1', 'hot');
    await client.xAdd('orders', '*', { item: 'boiler' });
    await eventually('the bridge listens', async () => (await client.publish('news.today', '{"a":1}')) === 1);
    await rig.until(() => orders.length + news.length + alarms.length === 3);
    assert.deepEqual(
      [orders, news, alarms, (await read('readings')).length],
      [[{ item: 'boiler' }], [{ a: 1 }], ['hot'], 1],
    );
  });

  it('tests its login without creating a key or leaving a connection open', async () => {
    const { server, client, fields } = await start();
    const test = async (own: object = {}): Promise<string> =>
      (await rig.test({ ...fields, forwards: [{ from: '/out/**', remote_topic: 'out' }], ...own })).join();
    assert.equal(await test(), 'true,');
    assert.match(await test({ password: 'expired' }), /^false,WRONGPASS/);
    assert.match(await test({ password: undefined }), /^false,NOAUTH/);
    assert.match(await test({ ssl: undefined }), /^false,.*certificate/);
    assert.equal(await client.dbSize(), 0);
    await eventually('only this client is left', async () => (await client.clientList()).length === 1);
    server.signal('SIGSTOP');
    const silent = await test({ connectTimeoutMs: 200 }).finally(() => server.signal('SIGCONT'));
    assert.match(silent, /^false,.*(?:no answer|timeout)/);
  });

  it('delivers entries that it or a dead consumer has not acknowledged', async () => {
    const { client, fields } = await start();
    await client.xGroupCreate('in', 'scalebus-test', '0', { MKSTREAM: true });
    for (const n of ['1', '2']) await client.xAdd('in', `${n}-0`, { payload: n });
    await client.xReadGroup('scalebus-test', 'part-0', { key: 'in', id: '>' });
    await client.xClaim('in', 'scalebus-test', 'dead', 0, '2-0', { IDLE: 90_000 });
    const got = rig.collect('/in');
    await rig.start(fields);
    await eventually('all are confirmed', async () => (await client.xPending('in', 'scalebus-test')).pending === 0);
    assert.deepEqual(got, [1, 2]);
  });

  it('loses nothing while the server is killed and restarted', async () => {
    const { server, read, fields } = await start();
    await rig.start({ ...fields, forwards: [{ from: '/out/**', remote_topic: 'out' }] });
    await rig.sendThroughOutage(10_000, server);
    assertExactlyOnce(await read('out'), 10_000);
  });
});

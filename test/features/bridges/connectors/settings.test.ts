import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { EndRig } from './connector-rig.ts';

describe('the fields of a connector', () => {
  const rig = new EndRig();
  const row = { table: 't', columns: { a: 'value' } };
  const cases: [scheme: string, path: string, forward: object, top: object, error: RegExp][] = [
    ['kafka', '', {}, {}, /remoteTopic.*name of a Kafka topic/],
    ['kafka', '', { remote_topic: 'a/b' }, {}, /remote_topic.*name of a Kafka topic/],
    ['kafka', '', { remote_topic: 'a' }, { sasl: 'gssapi' }, /sasl.*SCRAM-SHA-256/],
    ['kafka', '', { remote_topic: 'a' }, { session_timeout: 30 }, /session_timeout.*at least 1s/],
    ['http', '', {}, { subscription: ['a'] }, /only sends/],
    ['http', '', {}, { headers: { 'a b': 'c' } }, /name of an HTTP header/],
    ['http', '/write?precision=h', { remote_topic: 'a' }, { format: 'influx' }, /as precision/],
    ['postgresql', '', row, {}, /add the database/],
    ['postgresql', '/db', { ...row, table: '"t"' }, {}, /without quotes/],
    ['mysql', '/db', { ...row, id_column: 'a' }, {}, /column a once/],
    ['mysql', '/db', { ...row, upsert: 'b' }, {}, /upsert.*some of a/],
    ['mysql', '/db', { ...row, history: { device: 'a' } }, {}, /column with the time/],
    ['rocketmq', '', { remote_topic: '{topic}' }, {}, /fixed name/],
    ['redis', '/cache', {}, {}, /number of the database/],
    ['nats', ',HOST', {}, {}, /others in backupServer/],
  ];

  it('are refused if invalid, with a hint at the fix', async () => {
    const own = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
    rig.onEnd(() => own.close());
    await once(own, 'listening');
    const host = `127.0.0.1:${(own.address() as AddressInfo).port}`;
    for (const [scheme, path, forward, top, error] of cases) {
      await assert.rejects(
        rig.start({
          server: `${scheme}://${host}${path.replace('HOST', host)}`,
          forwards: [{ from: '/a', ...forward }],
          ...top,
        }),
        error,
      );
    }
  });
});

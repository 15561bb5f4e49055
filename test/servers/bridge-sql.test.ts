import assert from 'node:assert/strict';
import { chownSync, statSync, writeFileSync } from 'node:fs';
import { createConnection } from 'mysql2/promise';
import { Client } from 'pg';
import { findMissingStore, startStore, type StoreServer } from '../../bench/harness/store-servers.ts';
import { checkBridgeEnd } from '../../src/testing/index.ts';
import {
  EndRig,
  guideFile,
  guideTable,
  readTls,
  startMs,
  tlsFiles,
} from '../features/bridges/connectors/connector-rig.ts';
import { eventually } from '../integration/process-fixture.ts';
import { skipBecause } from './needs.ts';

for (const [type, database] of [
  ['postgresql', 'postgres'],
  ['mysql', 'shop'],
] as const) {
  describe(`a bridge to a real ${type}`, function sqlBridge() {
    this.timeout(180_000);
    const rig = new EndRig();
    const charset = type === 'mysql' ? 'CHARSET utf8mb4' : '';
    let store: StoreServer | undefined;
    let login = { server: '', username: 'shop', password: '123456' };
    let tableCount = 0;

    async function query(sql: string): Promise<Record<string, unknown>[]> {
      const address = { host: '127.0.0.1', port: store?.port ?? 0, user: 'shop', password: '123456', database };
      const client = type === 'mysql' ? await createConnection(address) : await new Client(address).connect();
      try {
        return (client instanceof Client ? (await client.query(sql)).rows : (await client.query(sql))[0]) as Record<
          string,
          unknown
        >[];
      } finally {
        await client.end();
      }
    }

    async function newTable(columns: string): Promise<string> {
      await query(`CREATE TABLE t${(tableCount += 1)} (${columns}) ${charset}`);
      return `t${tableCount}`;
    }

    before(async function start() {
      const missing = findMissingStore(type);
      if (missing !== undefined) skipBecause(this, missing);
      [store] = await startStore(type);
      login = { ...login, server: `${type}://127.0.0.1:${store?.port}/${database}` };
      await eventually('the database answers', () => query('SELECT 1').then(Boolean, () => false), 90_000);
    });
    after(() => store?.remove());

    checkBridgeEnd({ describe, it }, type, async () => {
      const table = await newTable('place SERIAL, id varchar(99) UNIQUE, n int, text text');
      return {
        ...rig.fixture,
        fields: {
          ...login,
          forwards: [{ from: '/out/**', table, id_column: 'id', columns: { n: 'value.n', text: 'value.text' } }],
        },
        stored: async () =>
          (await query(`SELECT id, n, text FROM ${table} ORDER BY place`)).map(({ id, ...value }) => ({
            id: String(id),
            value,
          })),
        refused: { n: 'many', text: '' },
        wrongLogin: { password: 'expired' },
        hang: (isHanging) => store?.signal(isHanging ? 'SIGSTOP' : 'SIGCONT'),
      };
    });

    it('runs the file of the guide when its table exists, and reads the history of a device in pages', async () => {
      const { fields } = guideFile('sql', type, 0);
      rig.setEnv('BRIDGE_DB_PASSWORD', '123456');
      await rig.start({ ...fields, server: login.server });
      await rig.fails(/exist/);
      await query(guideTable('sql', type));
      const points = Array.from({ length: 5200 }, (_, n) => ({
        timeMs: startMs + n,
        properties: { temperature: n + 0.5, ...(type === 'mysql' ? { a: 1, b: 2 } : {}) },
      }));
      for (let at = 0; at < points.length; at += 400) {
        await Promise.all(
          points.slice(at, at + 400).map(({ timeMs, properties }) => rig.report('b1', properties, timeMs)),
        );
      }
      await rig.report('B1', { temperature: 1 }, startMs + 5);
      await rig.settled(5201);
      assert.deepEqual(
        await rig.node.devices.history('boiler/b1', { bridge: 'test', from: startMs + 1, to: startMs + 5199 }),
        points.slice(1, -1),
      );
    });

    it('tests its login and its columns without creating a table', async () => {
      const forward = { from: '/out/**', table: 'not_yet', valueColumn: 'value' };
      const test = async (more: object, own: object = {}): Promise<string> =>
        (await rig.test({ ...login, ...own, forwards: [{ ...forward, ...more }] })).join();
      assert.equal(await test({ createTable: true }), 'true,the bridge will create the table not_yet');
      assert.match(await test({}), /^false,.*exist/);
      assert.match(await test({ table: await newTable('n int') }), /^false,.*value/);
      assert.equal(await test({ table: await newTable('value text') }), 'true,');
      assert.match(await test({}, { password: 'expired' }), /^false,.*password/);
    });

    it('drops a row that fails with an unknown error, because other rows succeed', async () => {
      const table = await newTable('n int');
      await query(`CREATE VIEW v${table} AS SELECT n FROM ${table} WHERE n > 0 WITH CHECK OPTION`);
      await rig.start({ ...login, forwards: [{ from: '/out/**', table: `v${table}`, columns: { n: 'value' } }] });
      await rig.send('/out/bad', -1);
      await rig.fails(/check option/i);
      await rig.send('/out/good', 1, 2);
      await rig.settled(2, 1);
    });

    if (type === 'postgresql') {
      it('fills arrays from long lists as from short ones', async () => {
        const table = await newTable('n int, texts text[], grid float8[], objects jsonb[], blobs bytea[]');
        const items = {
          texts: ['a"\\,{}', null, 'NULL', '', true],
          grid: [[1.5, null]],
          objects: [{ a: '"' }, [1]],
          blobs: [Uint8Array.of(0, 92), 'a\\'],
        };
        const columns = Object.fromEntries(['n', ...Object.keys(items)].map((name) => [name, `value.${name}`]));
        const repeat = (row: object, n: number): object => ({
          ...Object.fromEntries(Object.entries(row).map(([name, list]) => [name, Array(n).fill(list).flat()])),
          n,
        });
        await rig.start({ ...login, forwards: [{ from: '/out/**', table, columns }] });
        await rig.send('/out/a', repeat(items, 1), repeat(items, 9000));
        await rig.settled(2);
        const [short = {}, long] = await query(`SELECT * FROM ${table} ORDER BY n`);
        assert.deepEqual(long, repeat(short, 9000));
      });

      it('cancels a timed-out statement that waits for a lock, so the row is stored once', async () => {
        const table = await newTable('n int');
        const holder = new Client({ host: '127.0.0.1', port: store?.port, user: 'shop', password: '123456', database });
        await holder.connect();
        rig.onEnd(() => holder.end());
        await holder.query(`BEGIN; LOCK TABLE ${table} IN SHARE MODE`);
        const forwards = [{ from: '/out/**', table, columns: { n: 'value' } }];
        await rig.start({ ...login, send_timeout: '1s', forwards });
        await rig.send('/out/a', 1);
        await rig.until(({ counters }) => counters.repeated >= 2);
        await holder.query('COMMIT');
        await rig.settled(1);
        assert.deepEqual(await query(`SELECT n FROM ${table}`), [{ n: 1 }]);
      });

      it('cancels a timed-out history query that waits for a lock', async () => {
        const table = await newTable('device text, at bigint, data json');
        const columns = { device: 'value.device', at: 'value.timeMs', data: 'value.properties' };
        const history = { device: 'device', time: 'at', properties: 'data' };
        await rig.start({
          ...login,
          connect_timeout: '2s',
          send_timeout: '2s',
          forwards: [{ table, columns, history }],
        });
        await rig.until(({ state }) => state === 'connected');
        const holder = new Client({ host: '127.0.0.1', port: store?.port, user: 'shop', password: '123456', database });
        await holder.connect();
        rig.onEnd(() => holder.end());
        await holder.query(`BEGIN; LOCK TABLE ${table}`);
        const countWaiting = async (): Promise<number> =>
          (await holder.query('SELECT 1 FROM pg_locks WHERE NOT granted')).rows.length;
        const failure = assert.rejects(rig.node.devices.history('boiler/b1', { bridge: 'test' }), /cannot read/);
        await eventually('the read waits', async () => (await countWaiting()) === 1);
        await failure;
        await eventually('nothing waits', async () => (await countWaiting()) === 0);
      });
    }

    it('keeps the latest value of each key, as JSON', async () => {
      const table = await newTable('device varchar(9) PRIMARY KEY, at bigint, data json');
      const columns = { device: 'value.device', at: 'value.timeMs', data: 'value.properties' };
      await rig.start({
        ...login,
        server: `jdbc:${login.server}?useSSL=false`,
        forwards: [
          {
            from: '/device/**',
            table,
            columns,
            upsert: 'device',
            history: { device: 'device', time: 'at', properties: 'data' },
          },
        ],
      });
      await Promise.all([1, 2, 3].map((n) => rig.report('b1', { list: [n] })));
      await rig.settled(3);
      await Promise.all([rig.report('a-name-too-long', {}), rig.report('b1', { list: [4] })]);
      await rig.settled(4, 1);
      assert.deepEqual(await rig.node.devices.history('boiler/b1', { bridge: 'test', to: startMs + 1 }), [
        { timeMs: startMs, properties: { list: [4] } },
      ]);
    });

    it('reads a timestamp in seconds, rejects one in 1970, and stores a row that has NaN', async () => {
      const table = await newTable(`at ${type === 'mysql' ? 'datetime' : 'timestamptz'}, n float8`);
      await rig.start({ ...login, forwards: [{ from: '/out/**', table, columns: { at: 'value.at', n: 'value.n' } }] });
      await rig.send('/out/a', { at: 1_781_000_000, n: Number.NaN }, { at: 4711, n: 1 });
      await rig.settled(1, 1);
      const rows = await query(`SELECT EXTRACT(YEAR FROM at) AS y, n FROM ${table}`);
      assert.deepEqual(
        rows.map(({ y, n }) => [Number(y), n]),
        [[2026, type === 'mysql' ? null : Number.NaN]],
      );
    });

    it('retains the messages while a constraint rejects those of all devices', async () => {
      const table = await newTable('n int, CONSTRAINT tight CHECK (n < 0)');
      const forwards = [{ from: '/out/**', table, value_column: 'n' }];
      const retry = { backoff: '20ms', backoffMax: '50ms', attempts: 2 };
      await rig.start({ ...login, forwards, retry, batch: { messages: 1 } });
      // Each is a batch of its own, so `repeated` counts attempts and no halves. The first two look like wrong values.
      for (const n of [1, 2]) {
        await rig.send(`/out/${n}`, n);
        await rig.settled(0, n);
      }
      for (const n of [3, 4, 5]) await rig.send(`/out/${n}`, n);
      await rig.until(({ counters, trouble }) => counters.repeated > 9 && /tight/.test(trouble ?? ''));
      await query(`ALTER TABLE ${table} DROP CONSTRAINT tight`);
      await rig.settled(3, 2);
      await rig.send('/out/1', 'no number');
      await rig.settled(3, 3);
    });

    it('also retains the queue of a single device when a constraint rejects all of it', async () => {
      const table = await newTable('n int, CONSTRAINT narrow CHECK (n < 0)');
      const forwards = [{ from: '/out/**', table, value_column: 'n' }];
      await rig.start({ ...login, forwards, retry: { backoff: '20ms', backoffMax: '50ms' }, batch: { messages: 1 } });
      await rig.send('/out/a', ...Array.from({ length: 30 }, (_, n) => n));
      await rig.until(({ counters, trouble }) => /narrow/.test(trouble ?? '') || counters.dropped.refused === 30);
      await query(`ALTER TABLE ${table} DROP CONSTRAINT narrow`);
      await rig.settled(21, 9);
    });

    it('decodes bytes as a string, except for a binary column', async () => {
      const table = await newTable(`n float8, raw ${type === 'mysql' ? 'blob' : 'bytea'}`);
      await rig.start({
        ...login,
        forwards: [{ from: '/out/**', table, columns: { n: 'value.n', raw: 'value.raw' } }],
      });
      const raw = Buffer.from([0xff, 0]);
      await rig.send('/out/a', ...['21.5', raw, '12345678'].map((n) => ({ n: Buffer.from(n), raw })));
      await rig.settled(2, 1);
      assert.deepEqual(
        await query(`SELECT * FROM ${table} ORDER BY n`),
        [21.5, 12_345_678].map((n) => ({ n, raw })),
      );
    });

    it('does not fall back to plaintext when TLS is required', async () => {
      const forwards = [{ from: '/out/**', table: await newTable('n int'), value_column: 'n' }];
      await rig.start({ ...login, server: `${login.server}?sslmode=verify-full`, forwards });
      await rig.fails(/SSL|secure|certificate/);
      if (type === 'mysql') return;
      const folder = String((await query('SHOW data_directory'))[0]?.['data_directory']);
      const { uid, gid } = statSync(folder);
      for (const [name, bytes] of [
        ['server.crt', readTls().cert],
        ['server.key', readTls().key],
      ] as const) {
        writeFileSync(`${folder}/${name}`, bytes, { mode: 0o600 });
        chownSync(`${folder}/${name}`, uid, gid);
      }
      await query('ALTER SYSTEM SET ssl = on');
      await query('SELECT pg_reload_conf()');
      await rig.fails(/certificate/);
      await rig.start({ ...login, ssl: { cacertfile: tlsFiles.ca }, forwards });
      await rig.send('/out/a', 1);
      await rig.settled(1);
      const withMode = (mode: string) => rig.test({ ...login, server: `${login.server}?sslmode=${mode}`, forwards });
      assert.deepEqual(await withMode('no-verify'), [true, '']);
      assert.match((await withMode('require')).join(), /^false,.*certificate/);
    });

    it('stores each message once while the server is killed and restarted', async () => {
      assert.ok(store !== undefined);
      const table = await newTable('id varchar(99) PRIMARY KEY, n int, at timestamp');
      await rig.start({
        ...login,
        forwards: [{ from: '/out/**', table, id_column: 'id', value_column: 'n', time_column: 'at' }],
      });
      await rig.sendThroughOutage(20_000, store);
      const [counts = {}] = await query(`SELECT COUNT(*) AS a, COUNT(DISTINCT n) AS b FROM ${table}`);
      assert.deepEqual(Object.values(counts).map(Number), [20_000, 20_000]);
    });
  });
}

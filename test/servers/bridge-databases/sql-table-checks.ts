/** What a bridge does with the tables of a real database. */
import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { type EndRig, guideFile, guideTable, startMs } from '../../features/bridges/connectors/connector-rig.ts';
import { eventually } from '../../integration/process-fixture.ts';
import type { SqlServer } from './sql-server.ts';

/** An upsert compares only times that have passed. */
const pastMs = 1_700_000_000_123;

/** Adds the tests that PostgreSQL, MySQL and MariaDB share. */
export function checkTables(rig: EndRig, db: SqlServer): void {
  const start = (forward: object, more: object = {}): Promise<void> =>
    rig.start({ ...db.login, ...more, forwards: [{ from: '/out/**', ...forward }] });
  const timeType = db.isPostgresql ? 'timestamptz' : 'datetime(3)';
  const change = (table: string, column: string, type: string): string =>
    `ALTER TABLE ${table} ${db.isPostgresql ? `ALTER ${column} TYPE ${type} USING NULL` : `MODIFY ${column} ${type}`}`;

  it('converts for the new type after a column has changed', async () => {
    const table = await db.newTable('at bigint, note json');
    await start({ table, columns: { at: 'value.at', note: 'value.note' } });
    await rig.send('/out/a', { at: startMs, note: 'one' });
    await rig.settled(1);
    await db.query(`DELETE FROM ${table}`);
    // No error tells the bridge about this one.
    await db.query(change(table, 'note', 'text'));
    await rig.send('/out/a', { at: null, note: 'two' });
    await rig.settled(2);
    await db.query(change(table, 'at', timeType));
    await rig.send('/out/a', { at: startMs, note: 'zero' });
    await rig.settled(3);
    assert.deepEqual(await db.query(`SELECT * FROM ${table} ORDER BY note`), [
      { at: null, note: 'two' },
      { at: new Date(startMs), note: 'zero' },
    ]);
  });

  for (const [type, toValue] of [
    [timeType, (step: number) => pastMs + step],
    ['bigint', (step: number) => String(1_700_000_000_000_000_000n + BigInt(step))],
    ['int', (step: number) => 7 + step],
  ] as const) {
    it(`never replaces a newer row by an older one, by a column of the type ${type}`, async () => {
      const table = await db.newTable(`a int, at ${type}, device varchar(9) PRIMARY KEY, z json`);
      const columns = { a: 'value.n', at: 'value.at', device: 'value.device', z: '[value.n]' };
      await start({ table, columns, upsert: 'device', upsert_time: 'at' });
      const report = fc.tuple(fc.nat(39), fc.nat(5));
      const reports = await fc.sample(fc.noBias(report), { seed: 34, numRuns: 240 });
      const newest = new Map<string, { step: number; n: number }>();
      for (let first = 0; first < reports.length; first += 80) {
        const values = reports.slice(first, first + 80).map(([key, step], at) => {
          const [device, n] = [`d${key}`, first + at];
          if (step >= (newest.get(device)?.step ?? 0)) newest.set(device, { step, n });
          return { device, n, at: toValue(step) };
        });
        await rig.send('/out/a', ...values);
        await rig.settled(first + 80);
        const rows = await db.query(`SELECT device, a, CONCAT(z, '') AS z FROM ${table}`);
        assert.deepEqual(
          new Map(rows.map(({ device, a, z }) => [device, [a, String(z)]])),
          new Map(Array.from(newest, ([device, { n }]) => [device, [n, `[${n}]`]])),
        );
      }
    });
  }

  for (const type of [timeType, 'bigint']) {
    it(`freezes no row for a time in the future or a missing one, in a column of the type ${type}`, async () => {
      const table = await db.newTable(`a int, at ${type}, device varchar(9) PRIMARY KEY, z int`);
      const columns = { a: 'value.n', at: 'value.at', device: 'value.device', z: 'value.n' };
      await start({ table, columns, upsert: 'device', history: { device: 'device', time: 'at' } });
      const aheadMs = Date.now() + 3_600_000;
      const pairs = [
        [aheadMs, pastMs],
        [4_294_967_295, 1_700_000_000],
        [2 * aheadMs, aheadMs],
        [pastMs, aheadMs],
        [pastMs, null],
        [null, pastMs],
      ];
      const reports = (way: string, n: number): object[] =>
        pairs.map((pair, key) => ({ device: `${way}${key}`, at: pair[n], n }));
      await rig.node.bridges.pause('test');
      await rig.send('/out/a', ...reports('batch', 0), ...reports('batch', 1), ...reports('apart', 0));
      await rig.node.bridges.resume('test');
      await rig.settled(3 * pairs.length);
      await rig.send('/out/a', ...reports('apart', 1));
      await rig.settled(4 * pairs.length);
      assert.deepEqual(await db.query(`SELECT device FROM ${table} WHERE a + z < 2 ORDER BY device`), []);
    });
  }

  it('keeps the digits of a time that its column has, and the day of its zone', async () => {
    const type = db.isPostgresql ? 'timestamp' : 'datetime';
    const table = await db.newTable(
      `fine ${type}${db.isPostgresql ? '' : '(6)'} PRIMARY KEY, rough ${type}(3), day date`,
    );
    await start({ table, columns: { fine: 'value', rough: 'value', day: 'value' }, upsert: 'fine' });
    await rig.send('/out/a', '2026-05-04T07:30:00.123101+09:00', '2026-05-04 07:30:00.123999999+09');
    await rig.settled(2);
    const rows = await db.query(`SELECT CONCAT(fine, ', ', rough, ', ', day) AS cells FROM ${table} ORDER BY fine`);
    assert.deepEqual(
      rows.map(({ cells }) => cells),
      ['123101', '123999'].map((digits) => `2026-05-03 22:30:00.${digits}, 2026-05-03 22:30:00.123, 2026-05-04`),
    );
  });

  it('compares a column of texts only if upsertTime names it', async () => {
    const columns = { device: '"b1"', at: 'value' };
    for (const [more, at] of [
      [{}, '01.02.2024'],
      [{ upsert_time: 'at' }, '31.01.2024'],
    ] as const) {
      const table = await db.newTable('device varchar(9) PRIMARY KEY, at varchar(20)');
      const forward = { table, columns, upsert: 'device', history: { device: 'device', time: 'at' } };
      await start({ ...forward, ...more }, { ack: 'delivered' });
      for (const day of ['31.01.2024', '01.02.2024']) await rig.send('/out/a', day);
      assert.deepEqual(await db.query(`SELECT at FROM ${table}`), [{ at }]);
    }
  });

  it('compares the time of the history by default, and no time with upsertTime false', async () => {
    const columns = { device: '"b1"', at: 'value.at', n: 'value.n' };
    for (const [more, n] of [
      [{}, 1],
      [{ upsert_time: false }, 2],
    ] as const) {
      const table = db.newName();
      const forward = { table, columns, upsert: 'device', history: { device: 'device', time: 'at' } };
      await start({ ...forward, ...more, create_table: { n: 'number' } }, { ack: 'delivered' });
      await rig.send('/out/a', { at: pastMs + 1, n: 1 });
      await rig.send('/out/a', { at: pastMs, n: 2 });
      assert.deepEqual(await db.query(`SELECT n FROM ${table}`), [{ n }]);
    }
  });

  it('runs the file of the guide that creates its table, and creates it again after a drop', async () => {
    rig.setEnv('BRIDGE_DB_PASSWORD', '123456');
    await rig.start({ ...guideFile('sql', 'latest', 0).fields, server: db.login.server });
    await rig.report('b1', { temperature: 20 }, pastMs + 1);
    await rig.report('b1', { temperature: 19 }, pastMs);
    await rig.settled(2);
    assert.deepEqual(await db.query('SELECT * FROM latest'), [
      { device: 'b1', at: new Date(pastMs + 1), temperature: 20 },
    ]);
    await db.query('DROP TABLE latest');
    await rig.report('b2', { temperature: 21 });
    await rig.settled(3);
    assert.deepEqual(await db.query('SELECT device FROM latest'), [{ device: 'b2' }]);
  });

  it('runs the file of the guide for MQTT messages, and reads their fields with decode', async () => {
    rig.setEnv('BRIDGE_DB_PASSWORD', '123456');
    const { fields } = guideFile('sql', 'messages', 0);
    await rig.start({ ...fields, server: db.login.server });
    const payload = Buffer.from([0xff, 0]);
    await rig.node.bus.publishConfirmed('/mqtt/room/1', payload, { level: 'handled' });
    await rig.settled(1);
    const stored = await db.query('SELECT topic, payload FROM messages WHERE at IS NOT NULL');
    assert.deepEqual(stored, [{ topic: '/mqtt/room/1', payload }]);
    const table = await db.newTable('t float8');
    await start({ table, decode: 'json', columns: { t: 'value.temperature' } });
    await rig.send('/out/a', Buffer.from('{"temperature":21}'));
    await rig.settled(2);
    assert.deepEqual(await db.query(`SELECT t FROM ${table}`), [{ t: 21 }]);
  });

  it('runs the file of the guide that is written for the other database', async () => {
    const name = db.isPostgresql ? 'mysql' : 'postgresql';
    const table = guideTable('sql', name)
      .replaceAll(' BINARY', '')
      .replace('datetime(3)', timeType)
      .replace('double', 'float8');
    await db.query(table.replaceAll(' text', ' varchar(99)').replace('timestamptz', timeType));
    rig.setEnv('BRIDGE_DB_PASSWORD', '123456');
    await rig.start({ ...guideFile('sql', name, 0).fields, server: db.login.server });
    await rig.report('b1', { temperature: 20 });
    await rig.settled(1);
    assert.deepEqual(await rig.node.devices.history('boiler/b1', { bridge: 'test', to: startMs + 1 }), [
      { timeMs: startMs, properties: { temperature: 20 } },
    ]);
  });

  it('creates a table whose types all follow from their use, and never adds a column to it', async () => {
    const table = db.newName();
    await start({ table, valueColumn: 'data', createTable: true });
    await rig.send('/out/a', { n: 1 });
    await rig.settled(1);
    const columns = { added: 'has(value.n) ? value.n : null' };
    await start({ table, valueColumn: 'data', columns, createTable: { added: 'integer' } });
    await rig.send('/out/a', {});
    await rig.fails(/added/);
    await db.query(`ALTER TABLE ${table} ADD added int`);
    await rig.settled(2);
    assert.deepEqual(await db.query(`SELECT added FROM ${table}`), [{ added: null }, { added: null }]);
  });

  it('creates one table for several parts, which stores a repetition once and serves the history', async () => {
    const table = db.newName();
    await start(
      {
        table,
        id_column: 'id',
        columns: { device: 'value.device', at: 'value.at' },
        each: { of: 'value.properties' },
        history: { device: 'device', time: 'at' },
        create_table: { value: 'number' },
      },
      { parts: 4, ack: 'delivered' },
    );
    const value = { device: 'b1', at: startMs, properties: { a: 1.5, A: 2 } };
    await Promise.all(
      [0, 1, 2, 3, 4, 5].map((key) => rig.node.bridges.send('test', `/out/${key}`, value, { id: 'one' })),
    );
    assert.equal((await db.query(`SELECT * FROM ${table}`)).length, 2);
    assert.deepEqual(await rig.node.devices.history('boiler/b1', { bridge: 'test', to: startMs + 1 }), [
      { timeMs: startMs, properties: value.properties },
    ]);
    assert.deepEqual(rig.warnings, []);
  });

  it('keeps each name and each text as it is, in every type that it creates', async () => {
    const table = `select $1 -- 锅炉 ${db.newName()}`;
    const types = { 'Key $2': 'text', order: 'json', $$: 'bytes', '-- x': 'text-list', n: 'integer', on: 'boolean' };
    const columns = {
      'Key $2': 'value.text',
      order: 'value',
      $$: 'value.text',
      '-- x': '[value.text]',
      n: 'value.n',
      on: 'true',
    };
    await start({ table, columns, upsert: 'Key $2', create_table: types });
    const unit = fc.constantFrom(...'aA锅 ,?\'"`\\\n{};%'.split(''), '🔥', '$1', '--', '/*', 'NULL');
    const drawn = await fc.sample(fc.string({ unit, maxLength: 5 }), { seed: 34, numRuns: 300 });
    const values = [...new Set(['b1', 'B1', 'b1 ', 'NULL', ...drawn])].map((text, n) => ({ text, n }));
    await rig.send('/out/a', ...values);
    await rig.settled(values.length);
    const rows = await db.query(`SELECT "Key $2", "order", "$$", "-- x" FROM "${table}" WHERE "on" ORDER BY n`);
    assert.deepEqual(
      rows.map((row) =>
        Object.values(row).map((cell, at) => (at > 0 && typeof cell === 'string' ? JSON.parse(cell) : cell)),
      ),
      values.map((value) => [value.text, value, Buffer.from(value.text), [value.text]]),
    );
  });

  it('keeps a long text that needs many escapes', async () => {
    const table = await db.newTable(`note ${db.isPostgresql ? 'text' : 'longtext CHARACTER SET utf8mb4'}`);
    const note = String.raw`ab'?"\😀n`.repeat(50_000);
    await start({ table, columns: { note: 'value' } });
    await rig.send('/out/a', note);
    await rig.settled(1);
    assert.deepEqual(await db.query(`SELECT note FROM ${table}`), [{ note }]);
  });

  it('waits for a missing partition', async () => {
    const table = db.newName();
    const first = db.isPostgresql ? '' : '(PARTITION early VALUES LESS THAN (0))';
    await db.query(`CREATE TABLE ${table} (n int) PARTITION BY RANGE (n) ${first}`);
    await start({ table, value_column: 'n' });
    await Promise.all([1, 2].map((n) => rig.send(`/out/${n}`, n)));
    await rig.fails(/no partition/);
    await db.query(
      db.isPostgresql
        ? `CREATE TABLE ${table}_late PARTITION OF ${table} DEFAULT`
        : `ALTER TABLE ${table} ADD PARTITION (PARTITION late VALUES LESS THAN (9))`,
    );
    await rig.settled(2);
  });
}

/** Adds the tests of what only MySQL and MariaDB have. */
export function checkMysqlTables(rig: EndRig, db: SqlServer): void {
  it('counts a read-only server as failed, and writes to it after it was promoted', async () => {
    const table = await db.newTable('n int');
    const admin = await db.connect('admin');
    try {
      await admin.query('SET GLOBAL read_only = 1');
      const forwards = [{ from: '/out/**', table, columns: { n: 'value' } }];
      await rig.start({ ...db.login, forwards, backoffMax: '500ms' });
      await rig.send('/out/a', 1);
      await rig.until(
        ({ parts, counters }) =>
          /this server is read-only/.test(parts[0]?.servers[0]?.error ?? '') && counters.waiting === 1,
      );
    } finally {
      await admin.query('SET GLOBAL read_only = 0');
      await admin.end();
    }
    await rig.settled(1);
    assert.deepEqual(await db.query(`SELECT n FROM ${table}`), [{ n: 1 }]);
  });
}

/** Adds the tests of what only PostgreSQL has. */
export function checkPostgresqlTables(rig: EndRig, db: SqlServer): void {
  it('counts a read-only backup as failed, and writes to it after it was promoted', async () => {
    await db.query('CREATE DATABASE replica');
    await db.query('ALTER DATABASE replica SET default_transaction_read_only = on');
    const forwards = [{ from: '/out/**', table: 'kept', valueColumn: 'data', createTable: true }];
    const [server, backupServer] = ['missing', 'replica'].map((name) => db.login.server.replace(/\w+$/, name));
    await rig.start({ ...db.login, server, backupServer, forwards, backoffMax: '500ms' });
    await rig.send('/out/a', 1);
    await rig.until(
      ({ parts, counters }) =>
        /this server is read-only/.test(parts[0]?.servers[1]?.error ?? '') && counters.waiting === 1,
    );
    await db.query('ALTER DATABASE replica RESET default_transaction_read_only');
    await rig.settled(1);
  });

  it('writes lists into arrays of each kind, and reads them for the history', async () => {
    await db.query("CREATE TYPE mode AS ENUM ('on', 'off'); CREATE DOMAIN moment AS timestamptz");
    const types = {
      n: 'bigint[]',
      grid: 'float8[][]',
      times: 'moment[]',
      docs: 'jsonb[]',
      raw: 'bytea[]',
      modes: 'mode[]',
    };
    const table = await db.newTable(
      `device text, at bigint, ${Object.entries(types)
        .map((pair) => pair.join(' '))
        .join()}`,
    );
    const columns = Object.fromEntries(['device', 'at', ...Object.keys(types)].map((name) => [name, `value.${name}`]));
    await rig.start({
      ...db.login,
      forwards: [{ from: '/out', table, columns, history: { device: 'device', time: 'at' } }],
    });
    const same = {
      n: [1, null, 3],
      grid: [[1.5], [2]],
      docs: [{ a: 'x"\\' }, [1], 'text'],
      raw: [Buffer.from([0xff, 0])],
    };
    const good = { ...same, device: 'b1', at: startMs, times: [startMs], modes: ['on', 'off'] };
    const bad = [{ n: ['many'] }, { n: 1 }, { grid: [[1], [2, 3]] }, { times: [4711] }, { modes: ['auto'] }];
    await rig.send('/out', good, ...bad.map((fault) => ({ ...good, ...fault })), {
      ...good,
      device: 'b2',
      n: '{4,5}',
      modes: [],
    });
    await rig.settled(2, bad.length);
    assert.deepEqual(
      await db.query(`SELECT n::int[], times::timestamptz[], modes::text[] FROM ${table} ORDER BY device`),
      [
        { n: same.n, times: [new Date(startMs)], modes: good.modes },
        { n: [4, 5], times: [new Date(startMs)], modes: [] },
      ],
    );
    const [point] = await rig.node.devices.history('boiler/b1', { bridge: 'test', to: startMs + 1 });
    const { n, grid, docs } = point?.properties ?? {};
    assert.deepEqual([n, grid, docs], [same.n, same.grid, same.docs]);
  });

  it('gives up no message when a type changes while its statement waits', async () => {
    const table = await db.newTable('at bigint');
    const holder = await db.connect();
    rig.onEnd(() => holder.end());
    await holder.query(`BEGIN; LOCK TABLE ${table} IN SHARE MODE`);
    await rig.start({ ...db.login, forwards: [{ from: '/out', table, value_column: 'at' }] });
    await rig.send('/out', startMs, startMs, startMs);
    await eventually(
      'the statement waits',
      async () => (await db.query('SELECT 1 FROM pg_locks WHERE NOT granted')).length > 0,
    );
    await holder.query(`ALTER TABLE ${table} ALTER at TYPE timestamptz USING NULL; COMMIT`);
    await rig.settled(3);
    assert.deepEqual(await db.query(`SELECT DISTINCT at FROM ${table}`), [{ at: new Date(startMs) }]);
  });

  it('reads only complete hexadecimal digits after \\x as bytes', async () => {
    const table = await db.newTable('place serial, raw bytea');
    await rig.start({ ...db.login, forwards: [{ from: '/out', table, value_column: 'raw' }] });
    const texts = ['\\X41', '\\xabc', 'C:\\101'];
    await rig.send('/out', '\\x4a4B', ...texts);
    await rig.until(({ counters }) => counters.waiting + counters.inFlight === 0);
    const rows = await db.query(`SELECT raw FROM ${table} ORDER BY place`);
    assert.deepEqual(
      rows.map(({ raw }) => String(raw)),
      ['JK', ...texts],
    );
  });

  it('names the table that it waits for, in a batch and in a new connection', async () => {
    const table = await db.newTable('n int');
    const forwards = [{ from: '/out', table, value_column: 'n' }];
    await rig.start({ ...db.login, forwards, send_timeout: '1s', connect_timeout: '2s' });
    await rig.send('/out', 1);
    await rig.settled(1);
    const holder = await db.connect();
    rig.onEnd(() => holder.end());
    await holder.query(`BEGIN; LOCK TABLE ${table}`);
    await rig.send('/out', 2);
    const words = (limitMs: number): RegExp => new RegExp(`within ${limitMs} ms.*the table ${table}.*lock`);
    await rig.until(({ trouble = '' }) => words(1000).test(trouble), 15_000);
    await rig.fails(words(2000));
    await holder.query('COMMIT');
    await rig.settled(2);
  });

  it('writes while an old partition is locked', async () => {
    const table = db.newName();
    await db.query(`CREATE TABLE ${table} (n int) PARTITION BY RANGE (n);
      CREATE TABLE ${table}_old PARTITION OF ${table} FOR VALUES FROM (0) TO (10);
      CREATE TABLE ${table}_new PARTITION OF ${table} FOR VALUES FROM (10) TO (20)`);
    const holder = await db.connect();
    rig.onEnd(() => holder.end());
    await holder.query(`BEGIN; LOCK TABLE ${table}_old`);
    await rig.start({ ...db.login, forwards: [{ from: '/out', table, value_column: 'n' }] });
    await rig.send('/out', 11);
    await rig.settled(1);
  });

  it('needs the right to create a table only while it is missing, and says so', async () => {
    await db.query("CREATE SCHEMA plant; CREATE USER writer PASSWORD '123456'; GRANT USAGE ON SCHEMA plant TO writer");
    const forwards = [
      {
        from: '/out',
        table: 'plant.log',
        value_column: 'v',
        time_column: 'at',
        upsert: 'v',
        create_table: { v: 'integer' },
      },
    ];
    await rig.start({ ...db.login, username: 'writer', forwards });
    await rig.send('/out', 1);
    await rig.fails(/cannot create the table plant.log: permission denied/);
    await db.query('CREATE TABLE plant.log (v int PRIMARY KEY, at timestamptz); GRANT ALL ON plant.log TO writer');
    await rig.settled(1);
  });

  // Neither Debian nor conda-forge has TimescaleDB. The stand-in has the first parameters of its functions.
  it('asks a stand-in for TimescaleDB for a hypertable, in the form of its version', async () => {
    await db.query(`CREATE SCHEMA "Scale?"; CREATE TABLE calls (place serial, call text);
      CREATE FUNCTION "Scale?".by_range(name) RETURNS text[] RETURN ARRAY['range', $1];
      CREATE FUNCTION "Scale?".create_hypertable(regclass, text[]) RETURNS void BEGIN ATOMIC INSERT INTO calls (call) VALUES (concat($1, $2)); END;
      CREATE FUNCTION "Scale?".create_hypertable(regclass, name) RETURNS void BEGIN ATOMIC INSERT INTO calls (call) VALUES (concat($1, $2)); END;
      INSERT INTO pg_extension VALUES (99999, 'timescaledb', 10, '"Scale?"'::regnamespace, false, '')`);
    rig.onEnd(() => db.query('DELETE FROM pg_extension WHERE oid = 99999'));
    for (const [version, table, more] of [
      ['2.12.2', 'Old', {}],
      ['2.13.0', 'New', {}],
      ['2.13.0', 'Latest', { upsert: 'id' }],
    ] as const) {
      await db.query(`UPDATE pg_extension SET extversion = '${version}' WHERE oid = 99999`);
      const forward = { from: '/out', table, id_column: 'id', time_column: 'At', create_table: true, ...more };
      await rig.start({ ...db.login, ack: 'delivered', forwards: [forward] });
      await rig.send('/out', 1);
    }
    assert.deepEqual(await db.query('SELECT call FROM calls ORDER BY place'), [
      { call: '"Old"At' },
      { call: '"New"{range,At}' },
    ]);
  });
}

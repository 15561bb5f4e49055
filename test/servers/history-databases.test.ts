import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { freePort } from '../../bench/harness/ports.ts';
import type { StoreServer } from '../../bench/harness/store-servers.ts';
import { must } from '../../src/base/assert.ts';
import { CancelSource } from '../../src/base/cancel.ts';
import { loadBridges } from '../../src/features/bridges/load-bridges.ts';
import type { HistoryAnswer } from '../../src/features/history/api.ts';
import { InfluxDb } from '../../src/features/history/databases/influxdb.ts';
import type { HistoryStore, StoreQuery } from '../../src/features/history/history-store.ts';
import { loadHistory } from '../../src/features/history/load-history.ts';
import { hostOf } from '../../src/host/host-of.ts';
import { createNode } from '../../src/index.ts';
import { EndRig } from '../features/bridges/connectors/connector-rig.ts';
import { collect, describeHistoryStore } from '../features/history/store-contract.ts';
import { eventually } from '../integration/process-fixture.ts';
import { clickHouse, startClickHouse, startInflux } from './bridge-databases/http-databases.ts';
import { SqlServer } from './bridge-databases/sql-server.ts';
import { skipBecause, skipWithout } from './needs.ts';
import { dataKey } from '../fixtures/data-key.ts';

interface Database {
  server(): StoreServer;
  /** The field `database`, without `table`. */
  fields(): object;
  /** Asks the server itself. */
  countRows(table: string): Promise<number>;
  /** Makes the server refuse to delete rows of `a/1`. Resolves with further fields of `database`, and with what ends the refusal. */
  refuseRemoval(table: string): Promise<Refusing>;
}

interface Refusing {
  readonly fields?: object;
  allow(): unknown;
  close?(): void;
}

const cancel = new CancelSource();
const dayMs = 86_400_000;
const report = '/device/a/1/message/property/report';

async function post(url: string, body: string | URLSearchParams): Promise<string> {
  const response = await fetch(url, { method: 'POST', body, headers: { connection: 'close' } });
  const text = await response.text();
  assert.ok(response.ok, text);
  return text;
}

/** Stands before a database with HTTP, and refuses the statements that delete the rows of a device. */
async function startRefusingProxy(url: string): Promise<Refusing> {
  let isRefusing = true;
  const proxy = createServer((request, response) => {
    const pass = async (): Promise<void> => {
      const body = await buffer(request);
      if (isRefusing && /DELETE.*device/.test(body.toString())) {
        response.writeHead(403).end('not today');
        return;
      }
      const { authorization, 'content-type': type = '' } = request.headers;
      const headers = { connection: 'close', 'content-type': type, ...(authorization && { authorization }) };
      const answer = await fetch(`${url}${request.url}`, { method: 'POST', body, headers });
      response.writeHead(answer.status).end(await answer.text());
    };
    pass().catch(() => response.destroy());
  });
  const port = await freePort();
  await new Promise<void>((resolve) => proxy.listen(port, '127.0.0.1', resolve));
  return {
    fields: { server: `http://127.0.0.1:${port}/plant` },
    allow: () => (isRefusing = false),
    close: () => proxy.close().closeAllConnections(),
  };
}

function describeDatabase(name: string, database: Database): EndRig {
  const rig = new EndRig({ registry: true });
  let tableCount = 0;
  beforeEach(() => void (tableCount += 1));

  async function apply(more: object = {}, fields: object = {}, purge = false): Promise<HistoryStore> {
    const document = {
      kind: 'history',
      name: 'plant',
      ...more,
      database: { ...database.fields(), table: `t${tableCount}`, ...fields },
    };
    const { revision } = await rig.node.resources.apply([{ file: 'history.yaml', text: JSON.stringify(document) }], {
      purge,
    });
    await rig.node.resources.wait(revision);
    return must((await loadHistory(hostOf(rig.node))).histories.find('a'), 'a history').open();
  }

  async function countReadings(store: HistoryStore, part: Partial<StoreQuery> = {}): Promise<number> {
    const range = { fromMs: 0, toMs: Date.now() + 1 };
    await eventually('the answer is complete', async () => (await store.catchUp(range, cancel)).notes === undefined);
    const query = { ...range, devices: ['a/1'], properties: undefined, startsMs: [0], aggregates: [], ...part };
    const series = await collect(store.summarize(query, cancel));
    return series.flatMap(({ summaries }) => summaries).reduce((sum, { count }) => sum + count, 0);
  }

  describeHistoryStore(name, async (check) => {
    const store = await apply();
    const publish = async (topic: string, value: unknown): Promise<void> => void rig.node.bus.publish(topic, value);
    await check({ store, publish, nowMs: Date.now, mayLag: true });
  });

  it('hides rows beyond a shortened `keep`, and deletes them with `purge`', async () => {
    const store = await apply({ keep: '60d' });
    await store.write(
      [50, 1].map((days) => ({ device: 'a/1', timeMs: Date.now() - days * dayMs, properties: { x: 1 } })),
      cancel,
    );
    assert.equal(await countReadings(store), 2);
    assert.equal(await countReadings(await apply({ keep: '10d' })), 1);
    assert.equal(await countReadings(await apply({ keep: '60d' })), 2);
    assert.equal(await countReadings(await apply({ keep: '10d' }, {}, true)), 1);
    await eventually('the old row is gone', async () => (await database.countRows(`t${tableCount}_readings`)) === 1);
  });

  describe('with a removal that the server refuses', () => {
    let refusing: Refusing;
    const write = (device: string, ageMs: number, x: number): Promise<void> =>
      rig.node.history.write([{ device, timeMs: Date.now() - ageMs, properties: { x } }]);
    const awaitAnswer = (expected: string): Promise<void> =>
      eventually(`the answer is ${expected}`, async () => {
        const { items } = await rig.node.history.points({ product: 'a' });
        return items.map(({ device, properties }) => `${device}=${properties['x']}`).join() === expected;
      });
    const awaitTrouble = (): Promise<void> =>
      eventually('the status names the removal', async () =>
        /cannot remove a\/1: .*not today.*leaves its rows/.test(JSON.stringify(await rig.node.resources.status())),
      );

    beforeEach(async () => {
      await apply();
      await write('a/1', 1000, 1);
      await awaitAnswer('a/1=1');
      refusing = await database.refuseRemoval(`t${tableCount}`);
      rig.onEnd(() => refusing.close?.());
      await apply({}, refusing.fields);
      await rig.node.history.remove('a/1');
      // It is older than the removed reading, so no time tells the two apart.
      await write('a/1', 60_000, 2);
      await write('a/2', 1000, 3);
      await awaitTrouble();
    });

    it('records other devices, hides the old rows, and finishes after a restart without deleting later rows', async () => {
      await awaitAnswer('a/2=3');
      const askedMs = Date.now();
      const { completeUntilMs, notes = [] } = await rig.node.history.points({ product: 'a' });
      // The clocks of the test and of the node may round differently.
      assert.ok(completeUntilMs >= askedMs - 5, 'the answer is complete for the other devices');
      assert.match(notes.join(), /^these devices are left out[^:]*: a\/1$/);
      assert.equal(await database.countRows(`t${tableCount}_readings`), 2);
      assert.match(rig.warnings.join(), /cannot remove a device/);
      await apply({}, { ...refusing.fields, sendTimeout: '20s' });
      await awaitTrouble();
      await refusing.allow();
      await awaitAnswer('a/1=2,a/2=3');
      assert.equal(await database.countRows(`t${tableCount}_readings`), 2);
    });

    it('writes the later readings when the removal is skipped', async () => {
      // A message cannot be skipped before its first batch has ended.
      await awaitAnswer('a/2=3');
      await (await loadBridges(hostOf(rig.node))).peers.command('plant.history', 'skip');
      await awaitAnswer('a/1=2,a/1=1,a/2=3');
    });
  });

  it('reads more rows than one statement returns, and survives a sum that overflows', async () => {
    const store = await apply();
    const fromMs = Date.now() - dayMs;
    const times = Array.from({ length: 2100 }, (_, index) => fromMs + index * 1000);
    await store.write(
      times.map((timeMs) => ({ device: 'a/1', timeMs, properties: { x: 1, huge: 1e308 } })),
      cancel,
    );
    assert.equal(await countReadings(store), 4200);
    assert.equal(await countReadings(store, { startsMs: times, properties: ['x'] }), 2100);
    // Several statements, whose single readings are counted first.
    assert.equal(await countReadings(store, { startsMs: times, aggregates: ['increase'] }), 4200);
    const points = await collect(
      store.readPoints({ devices: ['a/1'], fromMs, toMs: Date.now(), properties: undefined }, cancel),
    );
    assert.deepEqual(
      points,
      times.map((timeMs) => ({ device: 'a/1', timeMs, properties: { huge: 1e308, x: 1 } })),
    );
  });

  it('reports up to when it is complete while the server is frozen, and then catches up', async () => {
    const store = await apply();
    assert.equal(await countReadings(store), 0);
    database.server().signal('SIGSTOP');
    try {
      rig.node.bus.publish(report, { properties: { x: 1 } });
      await eventually(
        'the report is queued',
        async () => (await rig.node.bridges.info('plant.history')).counters.taken === 1,
      );
      const queuedMs = Date.now();
      await rig.fixture.waiter.rest();
      const { completeUntilMs, notes } = await store.catchUp({ fromMs: 0, toMs: Date.now() }, cancel);
      assert.ok(completeUntilMs <= queuedMs && completeUntilMs > 0);
      assert.match(notes?.join() ?? '', /lacks the newest reports: bridge plant.history is \w+, and 1 wait/);
    } finally {
      database.server().signal('SIGCONT');
    }
    assert.equal(await countReadings(store), 1);
  });

  it('retains the reports while the credentials are wrong, and shows no password', async () => {
    rig.setEnv('BRIDGE_HISTORY', 'not-the-one');
    const store = await apply({}, { username: 'shop', password: { env: 'BRIDGE_HISTORY' } });
    rig.node.bus.publish(report, { properties: { x: 1 } });
    await assert.rejects(
      collect(store.listDevices(undefined, cancel)),
      /^(?![^]*not-the-one)[^]*the database of the history: /,
    );
    assert.equal(await countReadings(await apply()), 1);
  });

  it('does not get the readings from before the history had a database', async () => {
    const { resources, history } = rig.node;
    await resources.wait(
      (await resources.apply([{ file: 'h.yaml', text: '{ kind: history, name: plant }' }])).revision,
    );
    await history.write([{ device: 'a/1', timeMs: Date.now() - 5, properties: { x: 1 } }]);
    await eventually('the reading', async () => (await history.points({ product: 'a' })).items.length === 1);
    assert.equal(await countReadings(await apply()), 0);
    assert.deepEqual((await history.points({ product: 'a' })).items, []);
  });

  it('handles a query whose range far exceeds all timestamps', async () => {
    const store = await apply({ keep: '36500d' });
    await store.write([{ device: 'a/1', timeMs: Date.now() - 5, properties: { x: 1 } }], cancel);
    assert.equal(await countReadings(store), 1);
    for (const from of [-8e15, -1e13, 0.5]) {
      const { series } = await rig.node.history.query({ product: 'a', from, to: 8e15, aggregates: ['count'] });
      assert.deepEqual(series[0]?.values, { count: [1] });
    }
  });

  it('groups the query of a program by the days of a time zone', async () => {
    await apply({ keep: '36500d', products: ['a'] });
    const fromMs = Date.parse('2025-03-28T23:00Z');
    const points = Array.from({ length: 71 }, (_, hour) => ({
      device: 'a/1',
      timeMs: fromMs + hour * 3_600_000,
      properties: { x: hour },
    }));
    await rig.node.history.write(points);
    const range = { product: 'a', from: fromMs, to: fromMs + 71 * 3_600_000 };
    const ask = (): Promise<HistoryAnswer> =>
      rig.node.history.query({ ...range, every: 'day', zone: 'Europe/Berlin', aggregates: ['count', 'increase'] });
    await eventually('the answer is complete', async () => (await ask()).notes === undefined);
    assert.deepEqual((await ask()).series[0]?.values, { count: [24, 23, 24], increase: [23, 23, 24] });
  });
  return rig;
}

describe('a history in PostgreSQL', () => {
  const server = new SqlServer('PostgreSQL');
  const rig = describeDatabase('PostgreSQL', {
    server: () => server.store,
    fields: () => server.login,
    countRows: async (table) => (await server.query(`SELECT 1 FROM ${table}`)).length,
    refuseRemoval: async (table) => {
      await addTrigger(table, `RAISE 'not today'`);
      return { allow: () => server.query(`DROP FUNCTION ${table}_guard CASCADE`) };
    },
  });

  async function addTrigger(table: string, statement: string): Promise<void> {
    await server.query(`CREATE FUNCTION ${table}_guard() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN ${statement}; RETURN OLD; END $$;
      CREATE TRIGGER guard BEFORE DELETE ON ${table}_readings FOR EACH ROW EXECUTE FUNCTION ${table}_guard()`);
  }

  describe('with many old rows', () => {
    async function apply(table: string, keep: string): Promise<void> {
      const text = JSON.stringify({ kind: 'history', name: 'plant', keep, database: { ...server.login, table } });
      const { revision } = await rig.node.resources.apply([{ file: 'history.yaml', text }], { purge: true });
      await rig.node.resources.wait(revision);
    }

    async function fill(table: string, statement: string): Promise<void> {
      await apply(table, '60d');
      await rig.node.history.points({ product: 'a' });
      await server.query(`INSERT INTO ${table}_readings (device, time, property, type, number)
        SELECT 'a/1', now() - interval '30 days' - n * interval '1 minute', 'x', 'number', n FROM generate_series(1, 1500) n`);
      await addTrigger(table, statement);
    }

    const awaitEmpty = (table: string): Promise<void> =>
      eventually('the rows are gone', async () => (await server.query(`SELECT 1 FROM ${table}_readings`)).length === 0);
    /** Ends a statement at its 300th row, as `statement_timeout` would. */
    const timesOut = `IF set_config('test.rows', coalesce(current_setting('test.rows', true), '') || '.', true) = repeat('.', 300) THEN RAISE query_canceled; END IF`;

    it('removes a device in batches that are small enough for the deadline', async () => {
      await fill('slow_removal', timesOut);
      await rig.node.history.remove('a/1');
      await awaitEmpty('slow_removal');
    });

    it('records another device while a removal waits for a lock', async () => {
      await fill('locked', 'NULL');
      const holder = await server.connect();
      rig.onEnd(() => holder.end());
      await holder.query('BEGIN; SELECT 1 FROM locked_readings FOR UPDATE');
      await rig.node.history.remove('a/1');
      await rig.node.history.write([{ device: 'a/2', timeMs: Date.now(), properties: { x: 1 } }]);
      const devices = async (): Promise<string> =>
        (await server.query('SELECT DISTINCT device FROM locked_readings ORDER BY 1'))
          .map(({ device }) => device)
          .join();
      await eventually('the other device is recorded', async () => (await devices()) === 'a/1,a/2');
      await eventually('the log names the delay', () => rig.warnings.some((text) => text.includes('takes long')));
      await holder.query('COMMIT');
      await eventually('the rows are gone', async () => (await devices()) === 'a/2');
    });

    it('removes a device while the rows of two others are locked, and reports the lock', async () => {
      await fill('two_locked', 'NULL');
      await server.query(`INSERT INTO two_locked_readings (device, time, property, type, number)
        SELECT 'a/' || n, now(), 'x', 'number', n FROM generate_series(2, 3) n`);
      const holder = await server.connect();
      rig.onEnd(() => holder.end());
      await holder.query(`BEGIN; SELECT 1 FROM two_locked_readings WHERE device < 'a/3' FOR UPDATE`);
      for (const device of ['a/1', 'a/2', 'a/3']) await rig.node.history.remove(device);
      const findRows = (): Promise<readonly unknown[]> =>
        server.query(`SELECT 1 FROM two_locked_readings WHERE device = 'a/3'`);
      await eventually('the third device is removed', async () => (await findRows()).length === 0);
      assert.match(JSON.stringify(await rig.node.resources.status()), /cannot remove a\/[12]: .*lock timeout/);
    });

    it('deletes rows older than `keep` in such batches', async () => {
      await fill('slow_expiry', timesOut);
      await apply('slow_expiry', '10d');
      await awaitEmpty('slow_expiry');
    });

    it('lifts the limit of decompressed rows in a stand-in for TimescaleDB', async () => {
      const limit = 'timescaledb.max_tuples_decompressed_per_dml_transaction';
      await server.query(`ALTER DATABASE postgres SET ${limit} = 100000`);
      rig.onEnd(() => server.query(`ALTER DATABASE postgres RESET ${limit}`));
      await fill('compressed', `IF current_setting('${limit}') <> '0' THEN RAISE SQLSTATE '53400'; END IF`);
      await rig.node.history.remove('a/1');
      await awaitEmpty('compressed');
    });
  });

  describe('and other streams', () => {
    const key = 'the secret key of the hall';
    const hub = new EndRig({ registry: true, accounts: { hall: { key, prefix: '/hall' } } });

    async function apply(more: object): Promise<void> {
      const text = JSON.stringify({ kind: 'history', name: 'default', ...more });
      await hub.node.resources.wait((await hub.node.resources.apply([{ file: 'history.yaml', text }])).revision);
    }

    it("stores what an edge recorded before the hub had the history, with the edge's timestamps", async () => {
      const data = mkdtempSync(join(tmpdir(), 'history-edge-'));
      hub.onEnd(() => rmSync(data, { recursive: true }));
      const options = { name: 'hall', label: 'hall', port: 0, seeds: [], data, dataKey, history: true };
      const edge = createNode({ ...options, edge: { hub: [`127.0.0.1:${hub.node.address.split(':').at(-1)}`], key } });
      hub.onEnd(() => edge.stop());
      await edge.start();
      await edge.bus.publishConfirmed(report, { properties: { x: 1 } }, { level: 'handled' });
      await edge.bus.publishConfirmed('/device/a/1/message/event/door', { data: 7 }, { level: 'handled' });
      const [own] = (await edge.history.entries({})).items;
      await apply({ database: { ...server.login, table: 'of_edges' } });
      await eventually('the hub has the event', async () => (await hub.node.history.entries({})).items.length > 0);
      assert.deepEqual((await hub.node.history.entries({})).items, [{ ...own, device: 'a/hall/1' }]);
      assert.deepEqual(await server.query('SELECT device, number FROM of_edges_readings'), [
        { device: 'a/hall/1', number: 1 },
      ]);
    });

    it('stops writing to the stream of its previous store', async () => {
      const isFilled = async (part: string): Promise<boolean> => {
        const { definition } = await (await hub.node.streams.open(`history.default.${part}`)).info();
        return (definition.topics ?? []).length + (definition.sources ?? []).length > 0;
      };
      await apply({});
      await apply({ database: server.login });
      assert.deepEqual([await isFilled('inbox'), await isFilled('edges')], [false, true]);
      await apply({});
      assert.deepEqual([await isFilled('inbox'), await isFilled('edges')], [true, false]);
    });
  });

  // Neither Debian nor conda-forge has TimescaleDB. The stand-in has the first parameters of its functions.
  it('creates hypertables in a stand-in for TimescaleDB, and drops their old chunks', async () => {
    await server.query(`CREATE SCHEMA scale; CREATE TABLE calls (call text);
      CREATE SCHEMA timescaledb_information; CREATE TABLE timescaledb_information.hypertables (hypertable_schema name, hypertable_name name);
      CREATE FUNCTION scale.by_range(name) RETURNS text RETURN $1;
      CREATE FUNCTION scale.create_hypertable(regclass, text) RETURNS void
        BEGIN ATOMIC INSERT INTO timescaledb_information.hypertables VALUES ('public', $1::text); END;
      CREATE FUNCTION scale.drop_chunks(relation regclass, older_than timestamptz) RETURNS void BEGIN ATOMIC INSERT INTO calls VALUES ($1::text); END;
      INSERT INTO pg_extension VALUES (99999, 'timescaledb', 10, 'scale'::regnamespace, false, '2.13.0')`);
    rig.onEnd(() => server.query('DELETE FROM pg_extension WHERE oid = 99999'));
    await rig.node.resources.apply([
      { file: 'f', text: JSON.stringify({ kind: 'history', name: 'big', database: server.login }) },
    ]);
    const calls = (): Promise<unknown[]> => server.query('SELECT DISTINCT call FROM calls ORDER BY call');
    await eventually('both tables lose their chunks', async () => (await calls()).length === 2);
    assert.deepEqual(await calls(), [{ call: 'history_big_entries' }, { call: 'history_big_readings' }]);
  });
});

describe('a history in ClickHouse', () => {
  let server: StoreServer | undefined;
  const url = (): string => `http://127.0.0.1:${server?.port}`;
  before(async function start() {
    if (!existsSync(clickHouse)) skipBecause(this, 'ClickHouse is not installed');
    server = await startClickHouse(await freePort());
    await post(url(), 'CREATE DATABASE plant');
  });
  after(() => server?.remove());
  describeDatabase('ClickHouse', {
    server: () => must(server, 'a server'),
    fields: () => ({ type: 'clickhouse', server: `${url()}/plant` }),
    countRows: async (table) => Number(await post(url(), `SELECT count() FROM plant.${table}`)),
    refuseRemoval: () => startRefusingProxy(url()),
  });
});

describe('a history in InfluxDB', () => {
  let server: StoreServer | undefined;
  const url = (): string => `http://127.0.0.1:${server?.port}`;
  const query = (q: string): Promise<string> =>
    post(`${url()}/query?u=admin&p=123456&db=plant`, new URLSearchParams({ q }));
  before(async function start() {
    skipWithout(this, ['influxd', 'version']);
    server = await startInflux(await freePort(), 'auth-enabled = true');
    await query("CREATE USER admin WITH PASSWORD '123456' WITH ALL PRIVILEGES");
    await query("CREATE DATABASE plant; CREATE USER shop WITH PASSWORD '123456'; GRANT ALL ON plant TO shop");
  });
  after(() => server?.remove());
  const rig = describeDatabase('InfluxDB', {
    server: () => must(server, 'a server'),
    fields: () => ({ type: 'influxdb', server: `${url()}/plant`, username: 'shop', password: '123456' }),
    countRows: async (table) => (await query(`SELECT ms FROM ${table}`)).split('Z",').length - 1,
    refuseRemoval: () => startRefusingProxy(url()),
  });

  it('finds the first readings of devices that arrive while old rows are deleted', async () => {
    const place = { url: url(), scheme: 'http', hosts: [{ host: '127.0.0.1', port: server?.port }], path: '/plant' };
    const database = new InfluxDb({
      clock: hostOf(rig.node).parts.clock,
      openServer: () => Promise.resolve({ ...place, username: 'shop', password: '123456', tls: undefined }),
      tables: { readings: 'race_readings', entries: 'race_entries' },
      timeoutMs: 30_000,
    });
    rig.onEnd(() => database.close());
    for (let round = 0; round < 40; round += 1) {
      const [device, timeMs] = [`a/${round}`, Date.now()];
      const readings = Array.from({ length: 200 }, (_, at) => ({ device, property: `p${at}`, timeMs, value: 1 }));
      const steps = [() => database.write({ readings, entries: [] }), () => database.expire(1000)];
      await Promise.all((round % 2 === 0 ? steps : steps.toReversed()).map((step) => step()));
      const filter = { devices: [device], properties: undefined, fromMs: 0, toMs: timeMs + 1, limit: 1000 };
      assert.equal((await database.readReadings(filter)).length, 200);
    }
  });
});

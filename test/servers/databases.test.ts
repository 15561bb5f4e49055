import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { Socket } from 'node:net';
import mysql from 'mysql2/promise';
import { Client } from 'pg';
import { findMissingStore, startStore, type StoreServer } from '../../bench/harness/store-servers.ts';
import { must } from '../../src/base/assert.ts';
import { type ClusterNode, createNode, type RegistryOptions } from '../../src/index.ts';
import { readDatabaseUrl } from '../../src/io/sql/database-url.ts';
import { loadPostgresql } from '../../src/state/registry/external/sql/dialects.ts';
import { eventually } from '../integration/process-fixture.ts';
import { codeOf, RealBrokers } from '../integration/real-brokers.ts';
import { mysqld, pgbouncer, startMysql, startPgbouncer } from './database-servers.ts';
import { skipBecause, skipWithout } from './needs.ts';

type Ask = (sql: string) => Promise<unknown[]>;

describe('databases in typical production setups', function databases() {
  this.timeout(120_000);
  const real = new RealBrokers();
  const servers: StoreServer[] = [];
  after(() => Promise.all(servers.map((server) => server.remove())));

  async function startNode(url?: string, more: object = {}, options: RegistryOptions = {}): Promise<ClusterNode> {
    const store = { [url?.includes('mysql:') === true ? 'mysql' : 'postgresql']: { url, ...more } };
    const registry = { ...store, onUnreachable: 'fail', timeoutMs: 10_000, sessionMs: 60_000, ...options } as const;
    const node = createNode({
      port: 0,
      seeds: [],
      logger: false,
      ...(url === undefined ? { data: real.file('data') } : { registry }),
    });
    real.onEnd(() => node.stop());
    await node.start();
    return node;
  }

  /** Rejects with the refusal of the server. A start would try again until its time is over, so that time would have to be short. */
  async function openSession(url: string): Promise<unknown> {
    return (await startNode(url, {}, { onUnreachable: 'continue' })).registry.session();
  }

  /** The result logs in at a broker that reads the table `users`. */
  async function startLogin(database: string, timeoutMs = 10_000): Promise<() => Promise<unknown>> {
    const query = 'SELECT password_hash FROM users WHERE name = ${username}';
    const { url } = await real.start({ logins: [{ kind: 'sql', database, query, hash: 'plain', timeoutMs }] });
    return () => codeOf(real.connect(url, { username: 'ada', password: 'p' }));
  }

  async function writeByBridge(server: string): Promise<void> {
    const { bridges } = await startNode();
    const forwards = [{ from: '/r', table: 'readings', columns: { v: 'value' } }];
    await bridges.start('db', { server, username: 'shop', password: '123456', forwards });
    await bridges.send('db', '/r', 1);
    await eventually('the row is stored', async () => (await bridges.info('db')).counters.delivered === 1, 15_000);
  }

  /** `waiting` lists the statements that wait for a lock. The registry and the login give up, and the locks stay. */
  async function checkCancels(url: string, lock: () => Promise<unknown>, waiting: () => Promise<unknown[]>) {
    // The short time is for the write. The start creates the tables, and may take longer.
    const node = await startNode(url, { namespace: 'stalled' }, { timeoutMs: 1500, onUnreachable: 'wait' });
    const login = await startLogin(url, 1000);
    await lock();
    const refused = Promise.all([assert.rejects(node.registry.put('/a', '1')), login()]);
    const seen = new Set<unknown>();
    await eventually('both wait', async () => {
      for (const id of await waiting()) seen.add(id);
      return seen.size >= 2;
    });
    assert.notEqual((await refused)[1], 0);
    await eventually('both are cancelled', async () => (await waiting()).every((id) => !seen.has(id)), 8000);
  }

  const tables = [
    'CREATE TABLE readings (v float)',
    'CREATE TABLE users (name text, password_hash text)',
    "INSERT INTO users VALUES ('ada', 'p')",
  ];
  const answers = (ask: Ask) => (): Promise<boolean> => ask('SELECT 1').then(Boolean, () => false);

  describe('PostgreSQL behind PgBouncer in transaction mode', () => {
    let [direct, pooled] = ['', ''];
    const open = async (url: string): Promise<Ask> => {
      const client = new Client(url).on('error', () => undefined);
      real.onEnd(() => client.end());
      await client.connect();
      return async (text) =>
        [await client.query<unknown[]>({ text, rowMode: 'array' })].flat().flatMap(({ rows }) => rows.flat());
    };
    const ask: Ask = async (sql) => (await open(direct))(sql);

    before(async function start() {
      const missing = findMissingStore('postgresql');
      if (missing !== undefined) skipBecause(this, missing);
      skipWithout(this, [pgbouncer, '--version']);
      const server = must((await startStore('postgresql'))[0], 'a server');
      const pooler = await startPgbouncer(server.port);
      servers.push(server, pooler);
      direct = `postgresql://shop:123456@127.0.0.1:${server.port}/postgres`;
      pooled = `postgresql://shop:123456@127.0.0.1:${pooler.port}`;
      await eventually('the database answers', answers(ask), 60_000);
      await ask(['CREATE SCHEMA plant', 'SET search_path = plant', ...tables].join(';'));
    });

    it('keeps the registry in its schema, so a lock has one holder', async () => {
      const one = await startNode(`${direct}?currentSchema=plant`);
      const two = await startNode(`${pooled}/postgres?currentSchema=plant&sslmode=no-verify`);
      const held = await one.registry.lock('invoices');
      await assert.rejects(two.registry.lock('invoices', { waitMs: 0 }));
      await held.release();
      assert.ok((await two.registry.lock('invoices')).token > held.token);
      assert.deepEqual(await ask("SELECT schemaname FROM pg_tables WHERE tablename = 'scalebus_keys'"), ['plant']);
    });

    it('finds the tables of a bridge and a login in their schema, and uses TLS by default', async () => {
      assert.equal(await (await startLogin(`${pooled}/postgres?currentSchema=plant`))(), 0);
      await writeByBridge(`${pooled.replace('shop:123456@', '')}/postgres?currentSchema=plant`);
      await startNode(`${pooled}/postgres?currentSchema=plant&sslmode=allow`);
      await assert.rejects(openSession(`${pooled}/postgres?sslmode=disable`), /SSL required/);
    });

    it('cancels on the server the queries that the registry and a login abandon', async () => {
      const locker = await open(direct);
      await checkCancels(
        `${pooled}/postgres?currentSchema=plant&sslmode=no-verify`,
        () => locker('BEGIN; LOCK plant.users; SELECT * FROM plant.stalled_head FOR UPDATE'),
        () => ask("SELECT pid || ' ' || query_start FROM pg_stat_activity WHERE wait_event_type = 'Lock'"),
      );
    });

    it('lets the server abort the transaction of a paused node', async () => {
      const handle = new Socket();
      real.onEnd(() => handle.destroy());
      const address = readDatabaseUrl({ url: `${pooled}/postgres` });
      const query = await (await loadPostgresql()).connect({ ...address, tls: undefined }, handle);
      await query('BEGIN');
      await eventually('the connection ends', () => handle.destroyed);
    });

    it('leaks no setting into a pooled session that the application gets next', async () => {
      const admin = await open(`${pooled}/pgbouncer?sslmode=no-verify`);
      await admin('SET server_reset_query_always = 0');
      const application = await open(`${pooled}/single?sslmode=no-verify`);
      const settings = "SELECT name || '=' || setting FROM pg_settings ORDER BY name";
      const before = await application(settings);
      await (await startNode(`${pooled}/single?currentSchema=plant&sslmode=no-verify`)).registry.put('/a', '1');
      assert.deepEqual(await application(settings), before);
    });

    it('does not recreate dropped tables, because fencing tokens would restart', async () => {
      const { registry } = await startNode(direct, { namespace: 'dropped' });
      await ask('DROP TABLE dropped_head');
      const isRefused = (): Promise<boolean> =>
        registry.put('/a', '1').then(
          () => assert.fail('it wrote'),
          (error: unknown) => /are gone/.test(String(error)),
        );
      await eventually('it says that the tables are gone', isRefused);
    });
  });

  describe('MySQL 8 or later', () => {
    let place = '';
    const open = async (): Promise<Ask> => {
      const ssl = { rejectUnauthorized: false };
      const client = await mysql.createConnection({ uri: `mysql://admin:123456@${place}`, ssl, rowsAsArray: true });
      real.onEnd(() => client.destroy());
      client.on('error', () => undefined);
      return async (sql) => [(await client.query(sql))[0]].flat(2);
    };
    const ask: Ask = async (sql) => (await open())(sql);

    before(async function start() {
      if (mysqld === undefined) skipBecause(this, 'MYSQLD does not name the mysqld of MySQL 8 or later');
      skipWithout(this, [mysqld, '--version']);
      const server = await startMysql(mysqld);
      servers.push(server);
      place = `127.0.0.1:${server.port}/shop`;
      await eventually('the database answers', answers(ask), 60_000);
      for (const sql of tables) await ask(sql);
    });

    for (const query of ['', '?useSSL=false&allowPublicKeyRetrieval=true']) {
      it(`connects the registry, a bridge and a login with the parameters "${query}"`, async () => {
        const url = `mysql://shop:123456@${place}${query}`;
        const users = [
          async () => (await startNode(`jdbc:${url}`)).stop(),
          async () => assert.equal(await (await startLogin(url))(), 0),
          () => writeByBridge(`mysql://${place}${query}`),
        ];
        for (const use of users) {
          // A server that remembers an earlier login needs neither TLS nor its key.
          await ask('FLUSH PRIVILEGES');
          await use();
        }
      });
    }

    it('cancels on the server the queries that the registry and a login abandon', async () => {
      const [rows, table, watcher] = [await open(), await open(), await open()];
      const lock = async (): Promise<void> => {
        await rows('BEGIN');
        await rows('SELECT * FROM stalled_head FOR UPDATE');
        await table('LOCK TABLES users WRITE');
      };
      const waiting = "SELECT id FROM information_schema.processlist WHERE info RLIKE 'FOR UPDATE$|FROM user[s]'";
      await checkCancels(`mysql://shop:123456@${place}?sslmode=no-verify`, lock, () => watcher(waiting));
    });

    it('verifies a certificate against the IP address of the server', async () => {
      const useCertificate = async (name: string): Promise<string> => {
        const [cert, key] = [real.file(`${name}.pem`), real.file(`${name}-key.pem`)];
        const kind = ['-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-subj', '/CN=db'];
        const files = ['-addext', `subjectAltName=${name}`, '-out', cert, '-keyout', key];
        execFileSync('openssl', ['req', ...kind, ...files], { stdio: 'ignore' });
        await ask(`SET GLOBAL ssl_ca = '${cert}', GLOBAL ssl_cert = '${cert}', GLOBAL ssl_key = '${key}'`);
        await ask('ALTER INSTANCE RELOAD TLS');
        return `mysql://shop:123456@${place}?sslMode=VERIFY_IDENTITY&ssl-ca=${cert}`;
      };
      assert.equal(await (await startLogin(await useCertificate('IP:127.0.0.1')))(), 0);
      await assert.rejects(openSession(await useCertificate('DNS:localhost')), /IP: 127.0.0.1 is not in/);
    });
  });
});

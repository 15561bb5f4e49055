import { createConnection } from 'mysql2/promise';
import { Client } from 'pg';
import { findMissingStore, startStore, type StoreServer } from '../../../bench/harness/store-servers.ts';
import { must } from '../../../src/base/assert.ts';
import { eventually } from '../../integration/process-fixture.ts';
import { mysqld, postgresBin, startMysql, startPostgresql } from '../database-servers.ts';
import { skipBecause } from '../needs.ts';

type Row = Record<string, unknown>;

/** A connection of the test itself. */
export interface SqlSession {
  query(sql: string): Promise<Row[]>;
  end(): Promise<void>;
}

/** Made inside `describe`, it runs one real database for all tests of that suite. */
export class SqlServer {
  readonly isPostgresql: boolean;
  #store: StoreServer | undefined;
  #tableCount = 0;

  constructor(product: 'PostgreSQL' | 'MariaDB' | 'MySQL') {
    this.isPostgresql = product === 'PostgreSQL';
    const type = this.isPostgresql ? 'postgresql' : 'mysql';
    const keep = (store: StoreServer | undefined): Promise<void> => {
      this.#store = store;
      return this.#awaitAnswer();
    };
    before(async function start() {
      if (product === 'MySQL') {
        return keep(
          await startMysql(mysqld ?? skipBecause(this, 'MYSQLD does not name the mysqld of MySQL 8 or later')),
        );
      }
      if (product === 'PostgreSQL' && postgresBin !== undefined) return keep(await startPostgresql(postgresBin));
      const missing = findMissingStore(type);
      if (missing !== undefined) skipBecause(this, missing);
      return keep((await startStore(type))[0]);
    });
    after(() => this.#store?.remove());
  }

  get store(): StoreServer {
    return must(this.#store, 'a server');
  }

  /** The fields of a bridge to it. */
  get login(): { server: string; username: string; password: string } {
    const server = `${this.isPostgresql ? 'postgresql' : 'mysql'}://127.0.0.1:${this.store.port}/${this.#database}`;
    return { server, username: 'shop', password: '123456' };
  }

  get #database(): string {
    return this.isPostgresql ? 'postgres' : 'shop';
  }

  /** MySQL and MariaDB also have the user `admin`. */
  async connect(user = 'shop'): Promise<SqlSession> {
    const address = {
      host: '127.0.0.1',
      port: this.store.port,
      user,
      password: '123456',
      database: this.#database,
    };
    if (this.isPostgresql) {
      const client = await new Client(address).connect();
      return { query: async (sql) => (await client.query<Row>(sql)).rows, end: () => client.end() };
    }
    const client = await createConnection({ ...address, timezone: 'Z', allowPublicKeyRetrieval: true });
    await client.query("SET sql_mode = 'ANSI_QUOTES,STRICT_ALL_TABLES'");
    return { query: async (sql) => (await client.query(sql))[0] as Row[], end: () => client.end() };
  }

  /** Names may have double quotes in both databases. */
  async query(sql: string): Promise<Row[]> {
    const session = await this.connect();
    try {
      return await session.query(sql);
    } finally {
      await session.end();
    }
  }

  newName(): string {
    return `t${(this.#tableCount += 1)}`;
  }

  async newTable(columns: string): Promise<string> {
    const table = this.newName();
    await this.query(`CREATE TABLE ${table} (${columns}) ${this.isPostgresql ? '' : 'CHARSET utf8mb4'}`);
    return table;
  }

  async startAgain(): Promise<void> {
    this.store.start();
    await this.#awaitAnswer();
  }

  async #awaitAnswer(): Promise<void> {
    await eventually('the database answers', () => this.query('SELECT 1').then(Boolean, () => false), 90_000);
  }
}

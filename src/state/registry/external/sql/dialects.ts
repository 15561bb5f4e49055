/** Adapts the MySQL and PostgreSQL drivers to one interface, for the backend that keeps the registry in SQL tables. */
import type { Socket } from 'node:net';
import { readField } from '../../../../base/errors.ts';
import { type DatabaseLogin, loadMysqlDriver, loadPostgresqlDriver } from '../../../../io/sql/sql-drivers.ts';

/** A parameter of a statement. */
export type SqlValue = string | number | Uint8Array | null;

/** The rows of a query as arrays of column values, and the number of rows that the statement matched. */
export interface SqlResult {
  readonly rows: readonly (readonly unknown[])[];
  readonly count: number;
}

/** Runs one statement with `?` for each parameter. */
export type SqlQuery = (sql: string, values?: readonly SqlValue[]) => Promise<SqlResult>;

/** The differences between the supported databases. */
export interface SqlDialect {
  readonly name: string;
  /** A string column type that compares byte by byte. */
  readonly textType: string;
  readonly bytesType: string;
  readonly tableOptions: string;
  /** SQL expression for the database's clock, in milliseconds since 1970. */
  readonly now: string;
  /**
   * Logs in over `socket`. The caller closes the connection by destroying the socket, which also cancels a running
   * statement.
   */
  connect(login: DatabaseLogin, socket: Socket): Promise<SqlQuery>;
}

/**
 * The server aborts the transaction of a client that is idle for this long. Otherwise a paused node would block all
 * writers.
 */
const idleSeconds = 2;

/**
 * Settings that are sent with each statement, because a pooler in front of PostgreSQL shares its sessions with other
 * programs.
 */
const transactionSettings = `SET TRANSACTION ISOLATION LEVEL READ COMMITTED;SET LOCAL idle_in_transaction_session_timeout = '${idleSeconds}s';`;

/** Loads `mysql2`. Throws `invalid-options` if it is not installed. */
export async function loadMysql(): Promise<SqlDialect> {
  const connect = await loadMysqlDriver('this registry');
  return {
    name: 'MySQL',
    textType: 'VARBINARY(700)',
    bytesType: 'MEDIUMBLOB',
    tableOptions: 'ENGINE=InnoDB',
    now: "(TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(3)) DIV 1000)",
    async connect(login, socket) {
      // With `trace`, the driver captures a stack trace for each statement, which costs a tenth of a commit's time.
      const client = await connect(login, socket, () => socket.destroy(), { rowsAsArray: true, trace: false });
      await client.query(
        `SET SESSION wait_timeout = ${idleSeconds}, net_read_timeout = ${idleSeconds}, autocommit = 1`,
      );
      await client.query('SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED');
      return async (sql, values = []) => {
        // The driver sends buffers as hex literals, which no SQL mode or character set can misread.
        const safe = values.map((value) => (value === null || typeof value === 'number' ? value : Buffer.from(value)));
        const [result]: unknown[] = await client.query(sql, safe);
        return { rows: Array.isArray(result) ? result : [], count: Number(readField(result, 'affectedRows') ?? 0) };
      };
    },
  };
}

/** Loads `pg`. Throws `invalid-options` if it is not installed. */
export async function loadPostgresql(): Promise<SqlDialect> {
  const connect = await loadPostgresqlDriver('this registry');
  return {
    name: 'PostgreSQL',
    textType: 'TEXT COLLATE "C"',
    bytesType: 'BYTEA',
    tableOptions: '',
    now: '(EXTRACT(EPOCH FROM clock_timestamp()) * 1000)::BIGINT',
    async connect(login, socket) {
      const client = await connect(login, socket, () => socket.destroy(), {});
      const toLiteral = (value: SqlValue = null): string => {
        if (value instanceof Uint8Array) return `decode('${Buffer.from(value).toString('hex')}', 'hex')`;
        return typeof value === 'string' ? client.escapeLiteral(value) : String(value);
      };
      return async (sql, values = []) => {
        // Inline the values. A parameterized statement takes several messages, and the idle timeout does not run
        // between them.
        const remaining = values.values();
        const text = sql.replaceAll('?', () => toLiteral(remaining.next().value));
        const { rows, rowCount } = await client.query<unknown[]>({ text, rowMode: 'array' }, transactionSettings);
        return { rows, count: rowCount ?? 0 };
      };
    },
  };
}

import { ClusterError, readField } from '../../../../core/errors.js';
import { timeToText } from '../values.js';
import type { ColumnKind, Dialect } from './database.js';
import { databasePorts, loadPostgresqlDriver } from '../../../../io/sql/sql-drivers.js';

/** By the fixed numbers of the built-in types. */
const kinds = new Map<number, ColumnKind>([
  // DATE, TIMESTAMP and TIMESTAMPTZ
  ...[1082, 1114, 1184].map((type) => [type, 'time'] as const),
  // JSON and JSONB
  ...[114, 3802].map((type) => [type, 'json'] as const),
  // INT8, INT2, INT4, FLOAT4, FLOAT8 and NUMERIC
  ...[20, 21, 23, 700, 701, 1700].map((type) => [type, 'number'] as const),
  // BYTEA
  [17, 'binary'],
]);

/** The connection, a read-only server, the login, a deadlock, resources, locks, a cancel, the system; a missing table or column. */
const serverStates = /^(?:(?:08|25|28|40|53|55|57|58)...|42P01|42703)$/;

/** Loads `pg`, for PostgreSQL and TimescaleDB. */
export async function loadPostgresql(): Promise<Dialect> {
  const connect = await loadPostgresqlDriver('this bridge');
  return {
    defaultPort: databasePorts.postgresql,
    quote: '"',
    async connect(login, socket, onError) {
      // A function, because for an empty password the client would send that of this machine's environment.
      const client = await connect(login, socket, onError, { password: () => login.password });
      const state = await client.query(
        "SELECT set_config('TimeZone', 'UTC', false), current_setting('transaction_read_only') AS copy",
      );
      if (readField(state.rows[0], 'copy') === 'on') throw new ClusterError('unavailable', 'this server is read-only');
      return {
        statementBytesMax: 2 ** 29,
        async query(sql, cells = []) {
          let count = 0;
          const text = sql.replaceAll('?', () => `$${(count += 1)}`);
          const { rows, fields } = await client.query<unknown[]>({ text, values: [...cells], rowMode: 'array' });
          return { rows, kinds: fields.map(({ dataTypeID }) => kinds.get(dataTypeID) ?? 'other') };
        },
        close: () => client.end(),
      };
    },
    onConflict: (columns, keys) =>
      keys.length === 0
        ? 'ON CONFLICT DO NOTHING'
        : `ON CONFLICT (${keys.join()}) DO UPDATE SET ${columns.map((column) => `${column} = EXCLUDED.${column}`).join()}`,
    time: timeToText,
    epochMs: (column) => `FLOOR(EXTRACT(EPOCH FROM ${column}) * 1000)`,
    findRefusal(error) {
      const state = String(readField(error, 'code'));
      if (state === '22001' || state === '54000') return 'too-large';
      // A key twice in one statement, a wrong value, a constraint, a trigger.
      if (/^(?:2[123]...|P0001)$/.test(state)) return 'refused';
      // Only an answer of the server has a severity.
      return readField(error, 'severity') === undefined || serverStates.test(state) ? undefined : 'unclear';
    },
  };
}

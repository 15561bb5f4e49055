import { ClusterError, readField } from '../../../../core/errors.js';
import { notInstalled } from '../clients.js';
import { timeToText } from '../values.js';
import type { ColumnKind, Dialect } from './database.js';

/** Loads `pg`, for PostgreSQL and TimescaleDB. */
export async function loadPostgresql(): Promise<Dialect> {
  const { default: pg } = await import('pg').catch(notInstalled('pg@8'));
  const {
    DATE,
    TIMESTAMP,
    TIMESTAMPTZ,
    JSON: json,
    JSONB,
    INT2,
    INT4,
    INT8,
    FLOAT4,
    FLOAT8,
    NUMERIC,
  } = pg.types.builtins;
  const kinds = new Map<number, ColumnKind>([
    ...[DATE, TIMESTAMP, TIMESTAMPTZ].map((type) => [type, 'time'] as const),
    ...[json, JSONB].map((type) => [type, 'json'] as const),
    ...[INT2, INT4, INT8, FLOAT4, FLOAT8, NUMERIC].map((type) => [type, 'number'] as const),
    [pg.types.builtins.BYTEA, 'binary'],
  ]);
  return {
    defaultPort: 5432,
    quote: '"',
    async connect({ tls, schema, password, ...login }, socket, onError) {
      // A function, because for an empty password the client would send that of this machine's environment.
      const client = new pg.Client({
        ...login,
        password: () => password,
        ssl: tls === undefined ? false : { host: login.host, ...tls },
        stream: () => socket,
      });
      client.on('error', onError);
      await client.connect();
      const state = await client.query(
        "SELECT set_config('TimeZone', 'UTC', false), current_setting('transaction_read_only') AS copy",
      );
      if (readField(state.rows[0], 'copy') === 'on') throw new ClusterError('unavailable', 'this server is read-only');
      if (schema !== undefined) await client.query("SELECT set_config('search_path', $1, false)", [schema]);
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
      return /^(?:2[123]...|P0001)$/.test(state) ? 'refused' : undefined;
    },
  };
}

import { ClusterError, readField } from '../../../../base/errors.ts';
import { timeToIsoString } from '../values.ts';
import type { ColumnKind, ColumnType, Database, Dialect } from './database.ts';
import { createPostgresqlTable, quote } from './postgresql-tables.ts';
import type { PostgresqlClient } from '../../../../io/sql/postgresql-client.ts';
import { databasePorts, loadPostgresqlDriver } from '../../../../io/sql/sql-drivers.ts';

const dateType = 1082;

/** Column kinds by the fixed OIDs of the built-in types. */
const kinds = new Map<number, ColumnKind>([
  // DATE, TIMESTAMP and TIMESTAMPTZ
  ...[dateType, 1114, 1184].map((type) => [type, 'time'] as const),
  // JSON and JSONB
  ...[114, 3802].map((type) => [type, 'json'] as const),
  // INT8, INT2, INT4, FLOAT4, FLOAT8 and NUMERIC
  ...[20, 21, 23, 700, 701, 1700].map((type) => [type, 'number'] as const),
  // BYTEA
  [17, 'binary'],
  // BOOL, TEXT, CHAR, VARCHAR and UUID
  ...[16, 25, 1042, 1043, 2950].map((type) => [type, 'other'] as const),
]);

/**
 * SQL states that are not caused by a value: connection, read-only server, login, deadlock, resources, locks,
 * cancellation, system error, and missing table or column.
 */
const serverStates = /^(?:(?:08|25|28|40|53|55|57|58)...|42P01|42703)$/;

/** Loads `pg`, and returns the dialect with which a bridge writes rows to PostgreSQL and TimescaleDB. */
export async function loadPostgresql(): Promise<Dialect> {
  const connect = await loadPostgresqlDriver('this bridge');
  return {
    defaultPort: databasePorts.postgresql,
    quote,
    async connect(login, socket, onError) {
      // Pass a function, because for an empty string the client would send the password from this machine's
      // environment.
      const client = await connect(login, socket, onError, { password: () => login.password });
      const state = await client.query(
        "SELECT set_config('TimeZone', 'UTC', false), current_setting('transaction_read_only') AS copy",
      );
      if (readField(state.rows[0], 'copy') === 'on') throw new ClusterError('unavailable', 'this server is read-only');
      const typeOf = createTypeReader(client);
      const query: Database['query'] = async (sql, cells = []) => {
        let count = 0;
        const text = cells.length === 0 ? sql : sql.replaceAll('?', () => `$${(count += 1)}`);
        const { rows, fields } = await client.query<unknown[]>({ text, values: [...cells], rowMode: 'array' });
        return {
          rows,
          types: await Promise.all(
            fields.map(({ dataTypeID, dataTypeModifier }) => typeOf(dataTypeID, dataTypeModifier)),
          ),
        };
      };
      return {
        statementBytesMax: 2 ** 29,
        query,
        create: (plan) => createPostgresqlTable(query, plan),
        close: () => client.end(),
      };
    },
    onConflict({ table, columns, keys, time }) {
      if (keys.length === 0) return 'ON CONFLICT DO NOTHING';
      const changes = columns.map((column) => `${column} = EXCLUDED.${column}`);
      const replaces = time?.order.toSql(`EXCLUDED.${time.column}`, `${table}.${time.column}`);
      const where = replaces === undefined ? '' : ` WHERE ${replaces}`;
      return `ON CONFLICT (${keys.join()}) DO UPDATE SET ${changes.join()}${where}`;
    },
    time: (timeMs, moreDigits = '') => `${timeToIsoString(timeMs).slice(0, -1)}${moreDigits}Z`,
    // Send bytes, because the server would read each backslash of a string as an escape. Only the hexadecimal form
    // `\x…` is passed on for the server to decode.
    binary: (text) => (/^\\x[\da-fA-F]*$/.test(text) && text.length % 2 === 0 ? text : Buffer.from(text)),
    epochMs: (column) => `FLOOR(EXTRACT(EPOCH FROM ${column}) * 1000)`,
    findRefusal(error, columns) {
      const state = String(readField(error, 'code'));
      // A string that is too long, or a value above a limit of the server, such as the size of an index entry.
      if (state === '22001' || state === '54000') return 'too-large';
      // A new NOT NULL column or a missing partition may reject every row.
      const column = readField(error, 'column');
      const isUnmappedRequiredColumn = state === '23502' && typeof column === 'string' && !columns.includes(column);
      if (isUnmappedRequiredColumn || readField(error, 'routine') === 'ExecFindPartition') return 'unclear';
      // A duplicate key in one statement, an invalid value, a constraint violation, or an exception from a trigger.
      if (/^(?:2[123]...|P0001)$/.test(state)) return 'refused';
      // Only an error from the server has a severity.
      return readField(error, 'severity') === undefined || serverStates.test(state) ? undefined : 'unclear';
    },
    isMissingTable: (error) => readField(error, 'code') === '42P01',
  };
}

/** Query for the item type of an array. If that is a domain, its base type is used. */
const itemTypeSql = `SELECT COALESCE(NULLIF(item.typbasetype, 0), item.oid) AS item
  FROM pg_catalog.pg_type list JOIN pg_catalog.pg_type item ON item.oid = list.typelem WHERE list.typcategory = 'A' AND list.oid =`;

/**
 * Creates a function that resolves column types. Arrays of enums and of extension types have no fixed OIDs, so the
 * catalog is queried, once per type.
 */
function createTypeReader(client: PostgresqlClient): (type: number, modifier: number) => Promise<ColumnType> {
  // The item type of each known OID, or `undefined` if it is not an array.
  const itemTypes = new Map<number, unknown>(Array.from(kinds.keys(), (type) => [type, undefined]));
  return async (type, modifier) => {
    if (!itemTypes.has(type)) {
      itemTypes.set(type, readField((await client.query(`${itemTypeSql} ${type}`)).rows[0], 'item'));
    }
    const item = itemTypes.get(type);
    const base = Number(item ?? type);
    const found = { kind: kinds.get(base) ?? 'other', isArray: item !== undefined };
    // A time without a modifier has microsecond precision.
    return found.kind === 'time' ? { ...found, digits: modifier < 0 ? 6 : modifier, isDay: base === dateType } : found;
  };
}

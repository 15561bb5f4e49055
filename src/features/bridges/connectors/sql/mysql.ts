import type { FieldPacket } from 'mysql2/promise';
import { ClusterError, readField } from '../../../../base/errors.ts';
import { timeToIsoString } from '../values.ts';
import type { ColumnKind, ColumnType, Database, Dialect } from './database.ts';
import type { PlannedType, TablePlan } from './table-plan.ts';
import { databasePorts, loadMysqlDriver } from '../../../../io/sql/sql-drivers.ts';

const dateType = 10;
/** TIMESTAMP, DATE and DATETIME. */
const timeTypes = new Set([7, dateType, 12]);
/** The protocol's type codes for DECIMAL, the integer types, FLOAT and DOUBLE. */
const numberTypes = new Set([0, 1, 2, 3, 4, 5, 8, 9, 246]);
const jsonType = 245;
const binaryCharacterSet = 63;
/**
 * Error numbers for bad values that have only a generic SQL state: a truncated value, an invalid value, and a CHECK
 * violation. A missing partition is not included, because it may reject every row.
 */
const valueErrors = new Set<unknown>([1265, 1366, 3819]);
/**
 * SQL states that are not caused by a value: connection, read-only transaction, login, deadlock, cancellation, and
 * missing table or column.
 */
const serverStates = /^(?:(?:08|25|28|40|70)...|42S02|42S22)$/;
/** Error numbers that are not caused by a value: full disk or table, lock timeout, and read-only server. */
const serverErrors = new Set<unknown>([1021, 1114, 1205, 1290, 1836]);

/** Loads `mysql2`, and returns the dialect with which a bridge writes rows to MySQL and MariaDB. */
export async function loadMysql(): Promise<Dialect> {
  const connect = await loadMysqlDriver('this bridge');
  return {
    defaultPort: databasePorts.mysql,
    quote,
    storesNanAsNull: true,
    async connect(login, socket, onError) {
      const client = await connect(login, socket, onError, { charset: 'utf8mb4', timezone: 'Z', rowsAsArray: true });
      const query: Database['query'] = async (sql, cells = []) => {
        const [result, fields]: [unknown, FieldPacket[]] = await client.query(sql, [...cells]);
        if (!Array.isArray(result)) return { rows: [], types: [] };
        return { rows: result, types: fields.map((field) => typeOf(field)) };
      };
      // The client escapes with backslashes, which other modes and character sets misread. Strict mode rejects a value
      // instead of truncating it.
      await query("SET NAMES utf8mb4, SESSION sql_mode = 'STRICT_ALL_TABLES', time_zone = '+00:00', autocommit = 1");
      const [bytesMax, readOnly] = (await query('SELECT @@max_allowed_packet, @@read_only')).rows[0] ?? [];
      if (readOnly !== 0 && readOnly !== 'OFF') throw new ClusterError('unavailable', 'this server is read-only');
      return {
        statementBytesMax: Number(bytesMax),
        query,
        create: (plan) => create(query, plan),
        close: () => client.end(),
      };
    },
    // INSERT IGNORE would also hide invalid values.
    onConflict({ columns, keys, time }) {
      if (keys.length === 0) return `ON DUPLICATE KEY UPDATE ${columns[0]} = ${columns[0]}`;
      // MySQL assigns the columns in order, so later assignments see the updated time column. That is harmless: once
      // the time has been replaced, the condition is still true.
      const replaces = time?.order.toSql(`VALUES(${time.column})`, time.column);
      const changes = columns.map((column) =>
        replaces === undefined
          ? `${column} = VALUES(${column})`
          : `${column} = IF(${replaces}, VALUES(${column}), ${column})`,
      );
      return `ON DUPLICATE KEY UPDATE ${changes.join()}`;
    },
    time: (timeMs, moreDigits = '') => timeToIsoString(timeMs).slice(0, -1).replace('T', ' ') + moreDigits,
    binary: (text) => text,
    epochMs: (column) => `TIMESTAMPDIFF(MICROSECOND, '1970-01-01', ${column}) DIV 1000`,
    findRefusal(error) {
      const state = String(readField(error, 'sqlState'));
      // 22001 is a string that is too long. The classes 22 and 23 are invalid data and constraint violations, and 45000
      // is an exception from a trigger.
      if (state === '22001') return 'too-large';
      const errno = readField(error, 'errno');
      if (/^(?:2[23]...|45000)$/.test(state) || valueErrors.has(errno)) return 'refused';
      // Only an error from the server has an SQL state.
      return !/^\w{5}$/.test(state) || serverStates.test(state) || serverErrors.has(errno) ? undefined : 'unclear';
    },
    isMissingTable: (error) => readField(error, 'sqlState') === '42S02',
  };
}

function quote(name: string): string {
  return name.replaceAll(/[^.]+/g, '`$&`');
}

const typeNames: Partial<Record<PlannedType, string>> = {
  text: 'longtext',
  number: 'double',
  integer: 'bigint',
  boolean: 'boolean',
  time: 'datetime(3)',
  bytes: 'longblob',
};
/**
 * Collations of MySQL and MariaDB that compare keys exactly. The default ones treat `B1`, `b1` and `b1 ` as one key.
 */
const exactCollations = ['utf8mb4_0900_bin', 'utf8mb4_nopad_bin'];
/** An InnoDB index key has at most 3072 bytes, and a character needs four. */
const indexCharactersMax = 750;

async function create(query: Database['query'], { table, types, key, index }: TablePlan): Promise<void> {
  const sql = 'SELECT collation_name FROM information_schema.collations WHERE collation_name IN (?, ?)';
  const availableCollations = new Set((await query(sql, exactCollations)).rows.flat());
  const collation = exactCollations.find((name) => availableCollations.has(name)) ?? 'utf8mb4_bin';
  // MySQL cannot index a long text or blob in full, so indexed ones get a limited length.
  const indexedStringColumns = [...new Set([...key, ...index])].filter((name) =>
    ['text', 'bytes'].includes(types.get(name) ?? ''),
  );
  const length = Math.min(255, Math.floor(indexCharactersMax / indexedStringColumns.length));
  const parts = Array.from(types, ([name, type]) => {
    if (!indexedStringColumns.includes(name)) return `${quote(name)} ${typeNames[type] ?? 'json'}`;
    return `${quote(name)} ${type === 'text' ? 'varchar' : 'varbinary'}(${length})`;
  });
  if (key.length > 0) parts.push(`PRIMARY KEY (${key.map(quote).join()})`);
  if (index.length > 0) parts.push(`INDEX (${index.map(quote).join()})`);
  await query(`CREATE TABLE ${quote(table)} (${parts.join()}) CHARACTER SET utf8mb4 COLLATE ${collation}`);
}

function typeOf(field: FieldPacket): ColumnType {
  const type = { kind: kindOf(field), isArray: false };
  return type.kind === 'time' ? { ...type, digits: field.decimals, isDay: field.columnType === dateType } : type;
}

function kindOf(field: FieldPacket): ColumnKind {
  const { columnType = -1 } = field;
  if (timeTypes.has(columnType)) return 'time';
  if (numberTypes.has(columnType)) return 'number';
  if (columnType === jsonType || readField(field, 'extendedFormat') === 'json') return 'json';
  return field.characterSet === binaryCharacterSet ? 'binary' : 'other';
}

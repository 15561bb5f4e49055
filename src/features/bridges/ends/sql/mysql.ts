import type { FieldPacket } from 'mysql2/promise';
import { ClusterError, readField } from '../../../../core/errors.js';
import { timeToText } from '../values.js';
import type { ColumnKind, Database, Dialect } from './database.js';
import { databasePorts, loadMysqlDriver } from '../../../../io/sql/sql-drivers.js';

/** TIMESTAMP, DATE and DATETIME. */
const timeTypes = new Set([7, 10, 12]);
const numberTypes = new Set([0, 1, 2, 3, 4, 5, 8, 9, 246]);
const jsonType = 245;
const binaryCharacterSet = 63;
/** Errors of values with a general SQL state: a cut value, a wrong value, no partition for it, a CHECK. */
const valueErrors = new Set<unknown>([1265, 1366, 1526, 3819]);
/** The connection, a read-only transaction, the login, a deadlock, a cancel; a missing table or column. */
const serverStates = /^(?:(?:08|25|28|40|70)...|42S02|42S22)$/;
/** A full disk or table, a lock that lasts too long, a read-only server. */
const serverErrors = new Set<unknown>([1021, 1114, 1205, 1290, 1836]);

/** Loads `mysql2`, for MySQL and MariaDB. */
export async function loadMysql(): Promise<Dialect> {
  const connect = await loadMysqlDriver('this bridge');
  return {
    defaultPort: databasePorts.mysql,
    quote: '`',
    lacksNan: true,
    async connect(login, socket, onError) {
      const client = await connect(login, socket, onError, { charset: 'utf8mb4', timezone: 'Z', rowsAsArray: true });
      const query: Database['query'] = async (sql, cells = []) => {
        const [result, fields]: [unknown, FieldPacket[]] = await client.query(sql, [...cells]);
        return Array.isArray(result) ? { rows: result, kinds: fields.map(kindOf) } : { rows: [], kinds: [] };
      };
      // The client escapes with backslashes, which other modes and character sets misread. The strict mode refuses a value instead of cutting it.
      await query("SET NAMES utf8mb4, SESSION sql_mode = 'STRICT_ALL_TABLES', time_zone = '+00:00', autocommit = 1");
      const [bytesMax, readOnly] = (await query('SELECT @@max_allowed_packet, @@read_only')).rows[0] ?? [];
      if (readOnly !== 0 && readOnly !== 'OFF') throw new ClusterError('unavailable', 'this server is read-only');
      return { statementBytesMax: Number(bytesMax), query, close: () => client.end() };
    },
    // INSERT IGNORE would also hide wrong values.
    onConflict(columns, keys) {
      const changes =
        keys.length === 0
          ? columns.slice(0, 1).map((column) => `${column} = ${column}`)
          : columns.map((column) => `${column} = VALUES(${column})`);
      return `ON DUPLICATE KEY UPDATE ${changes.join()}`;
    },
    time: (timeMs) => timeToText(timeMs).slice(0, -1).replace('T', ' '),
    epochMs: (column) => `TIMESTAMPDIFF(MICROSECOND, '1970-01-01', ${column}) DIV 1000`,
    findRefusal(error) {
      const state = String(readField(error, 'sqlState'));
      if (state === '22001') return 'too-large';
      const errno = readField(error, 'errno');
      if (/^(?:2[23]...|45000)$/.test(state) || valueErrors.has(errno)) return 'refused';
      // Only an answer of the server has a state.
      return !/^\w{5}$/.test(state) || serverStates.test(state) || serverErrors.has(errno) ? undefined : 'unclear';
    },
  };
}

function kindOf(field: FieldPacket): ColumnKind {
  const { columnType = -1 } = field;
  if (timeTypes.has(columnType)) return 'time';
  if (numberTypes.has(columnType)) return 'number';
  if (columnType === jsonType || readField(field, 'extendedFormat') === 'json') return 'json';
  return field.characterSet === binaryCharacterSet ? 'binary' : 'other';
}

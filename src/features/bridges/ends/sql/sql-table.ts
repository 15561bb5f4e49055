import { isUtf8 } from 'node:buffer';
import { isBytes } from '../../../../core/data.js';
import { timeToDate } from '../../../../core/date-text.js';
import { parseJson } from '../../../../core/parse-json.js';
import { ClusterError, errorText } from '../../../../core/errors.js';
import { toJson } from '../../../../core/plain-json.js';
import type { BridgeMessage } from '../../api/bridge.js';
import type { DeviceRef } from '../../../devices/api/device.js';
import type { DevicePoint } from '../../../devices/api.js';
import { toBuffer } from '../clients.js';
import { groupBy, type Refusal } from '../outcome.js';
import { fieldsOf, toTimeMs, valueToText } from '../values.js';
import type { Cell, ColumnKind, Database, Dialect } from './database.js';
import type { HistoryColumns, RowMapping } from './row-mapping.js';

/** The limit of PostgreSQL. */
const cellCountMax = 65_535;
const pageRows = 5000;

/** One table on one connection. */
export class SqlTable {
  readonly mapping: RowMapping;
  readonly #database: Database;
  readonly #dialect: Dialect;
  #kinds: readonly ColumnKind[] = [];

  constructor(mapping: RowMapping, database: Database, dialect: Dialect) {
    this.mapping = mapping;
    this.#database = database;
    this.#dialect = dialect;
  }

  /** Reads the types of the columns. Rejects if the table or a column is missing. */
  async open(): Promise<void> {
    const { table, columns } = this.mapping;
    this.#kinds = (
      await this.#database.query(`SELECT ${columns.map(this.#quote).join()} FROM ${this.#quote(table)} LIMIT 0`)
    ).kinds;
  }

  toRows(message: BridgeMessage): Cell[][] {
    return this.mapping.toRows(message).map((row) => row.map((value, at) => this.#toCell(value, this.#kinds[at])));
  }

  /** Writes all rows or none. */
  async insert(all: readonly Cell[][]): Promise<Refusal | undefined> {
    if (all.length === 0) return undefined;
    const rows = this.#lastOfEachKey(all);
    const cells = rows.flat();
    const columns = this.mapping.columns.map(this.#quote);
    const places = `(${columns.map(() => '?').join()})`;
    const conflict = this.#dialect.onConflict(columns, this.mapping.upsert.map(this.#quote));
    const sql = `INSERT INTO ${this.#quote(this.mapping.table)} (${columns.join()}) VALUES ${rows.map(() => places).join()} ${conflict}`;
    if (
      cells.length > cellCountMax ||
      cells.reduce<number>((sum, cell) => sum + escapedBytesMax(cell), sql.length) > this.#database.statementBytesMax
    ) {
      return { kind: 'too-large', reason: 'the rows of this message do not fit into one statement' };
    }
    try {
      await this.#database.query(sql, cells);
      return undefined;
    } catch (error) {
      const kind = this.#dialect.findRefusal(error);
      if (kind === undefined) throw error;
      return { kind, reason: errorText(error).slice(0, 300) };
    }
  }

  /** Reads the reports of a device in pages, oldest first. */
  async *history(
    columns: HistoryColumns,
    device: DeviceRef,
    { fromMs, toMs }: { fromMs: number; toMs: number },
  ): AsyncIterable<DevicePoint> {
    const kind = this.#kinds[this.mapping.columns.indexOf(columns.time)];
    const time = this.#quote(columns.time);
    const keys = new Map([[columns.device, device.id]]);
    if (columns.product !== undefined) keys.set(columns.product, device.product);
    const selected = [kind === 'time' ? this.#dialect.epochMs(time) : time, ...columns.values.map(this.#quote)];
    const conditions = [
      ...Array.from(keys.keys(), (name) => `${this.#quote(name)} = ?`),
      `${time} >= ?`,
      `${time} < ?`,
    ];
    const sql = `SELECT ${selected.join()} FROM ${this.#quote(this.mapping.table)} WHERE ${conditions.join(' AND ')} ORDER BY ${time} LIMIT ${pageRows}`;
    for (let startMs: number | undefined = fromMs; startMs !== undefined;) {
      const range: Cell[] = [startMs, toMs].map((timeMs) =>
        this.#toCell(kind === 'time' ? timeToDate(Math.ceil(timeMs)) : Math.ceil(timeMs), kind),
      );
      const { rows, kinds } = await this.#database.query(sql, [...keys.values(), ...range]);
      const moments = [...groupBy(rows, ([timeMs]) => Number(timeMs))];
      // The last millisecond of a full page may continue on the next one.
      startMs = rows.length === pageRows ? moments.pop()?.[0] : undefined;
      if (startMs !== undefined && moments.length === 0) {
        throw new ClusterError('too-large', `a device has ${pageRows} or more rows with one time`);
      }
      for (const [timeMs, group] of moments) {
        const values = group.map((row) =>
          row.map((cell, at) => (kinds[at] === 'number' && cell !== null ? Number(cell) : cell)).slice(1),
        );
        for (const fields of toReports(columns, values)) {
          yield { timeMs, properties: Object.fromEntries(fields.filter(([, value]) => value !== null)) };
        }
      }
    }
  }

  readonly #quote = (name: string): string =>
    name.replaceAll(/[^.]+/g, `${this.#dialect.quote}$&${this.#dialect.quote}`);

  #toCell(value: unknown, kind: ColumnKind | undefined): Cell {
    if (value === null || value === undefined) return null;
    if (kind === 'time') return this.#dialect.time(toTimeMs(value));
    if (kind === 'json') return toJson(value);
    if (typeof value === 'boolean') return kind === 'number' ? Number(value) : value;
    if (typeof value === 'number' && Number.isFinite(value)) return value;
    if (typeof value === 'number' && kind === 'number' && this.#dialect.lacksNan === true) return null;
    return isBytes(value) ? bytesToCell(toBuffer(value), kind) : valueToText(value);
  }

  /** PostgreSQL does not change a row twice in one statement. */
  #lastOfEachKey(rows: readonly Cell[][]): readonly Cell[][] {
    const places = this.mapping.upsert.map((name) => this.mapping.columns.indexOf(name));
    return places.length === 0
      ? rows
      : [...new Map(rows.map((row) => [toJson(places.map((at) => row[at])), row])).values()];
  }
}

/** PostgreSQL would read the bytes of the text `21.5` as a binary number. */
function bytesToCell(bytes: Buffer, kind: ColumnKind | undefined): Cell {
  if (kind === 'binary') return bytes;
  if (isUtf8(bytes)) return bytes.toString();
  throw new ClusterError('invalid-value', 'bytes that are no text need a column of a binary type');
}

function escapedBytesMax(cell: Cell): number {
  return 32 + (typeof cell === 'string' || isBytes(cell) ? 2 * Buffer.byteLength(cell) : 0);
}

function toReports({ layout, values }: HistoryColumns, rows: readonly unknown[][]): [string, unknown][][] {
  if (layout === 'pairs') return [rows.map(([name, value]) => [String(name), value])];
  if (layout === 'columns') return rows.map((row) => values.map((name, at) => [name, row[at]]));
  return rows.map(([json]) =>
    fieldsOf(typeof json === 'string' ? parseJson(json) : (json ?? {}), 'the column with the properties'),
  );
}

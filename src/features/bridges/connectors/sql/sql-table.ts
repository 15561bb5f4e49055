import { isDeepStrictEqual } from 'node:util';
import { timeToDate } from '../../../../base/date-text.ts';
import { parseJson } from '../../../../base/parse-json.ts';
import { ClusterError, errorText } from '../../../../base/errors.ts';
import { toJson } from '../../../../base/plain-json.ts';
import type { BridgeMessage } from '../../api/bridge.ts';
import type { DeviceRef } from '../../../devices/api/device.ts';
import type { DevicePoint } from '../../../devices/api.ts';
import { errorToRefusal, groupBy, type EncodedMessage, type Refusal } from '../outcome.ts';
import { fieldsOf } from '../values.ts';
import { cellToValue, escapedBytesMax, toCell } from './cells.ts';
import type { Cell, ColumnType, Database, Dialect } from './database.ts';
import type { HistoryColumns, RowMapping } from './row-mapping.ts';
import { UpsertOrder } from './upsert-order.ts';

/** PostgreSQL's limit for the parameters of a statement. */
const cellCountMax = 65_535;
const pageRows = 5000;

/** The rows of a message, and the column types for which they were converted. */
export interface Rows {
  readonly cells: readonly Cell[][];
  readonly types: readonly ColumnType[];
}

/**
 * One table of an SQL bridge, on one connection. It inserts the messages of one forward (an item of the bridge file
 * that selects events) as rows, and reads device history from the table.
 *
 * Values are converted to cells, the parameters of a statement, for the column types that were last read from the
 * server. If the types have changed by the time of the insert, the rows are converted again. Each insert is a single
 * statement, so a caller can bisect a rejected batch without writing rows twice.
 */
export class SqlTable {
  readonly mapping: RowMapping;
  readonly #database: Database;
  readonly #dialect: Dialect;
  readonly #quote: Dialect['quote'];
  /**
   * The index in a row of the column `mapping.upsertTime`, or -1 if there is none. An upsert compares that column, so
   * that an older row does not replace a newer one.
   */
  readonly #upsertTimeIndex: number;
  /** The column types. The array is only replaced when a type changes, so it can be compared by identity. */
  #types: readonly ColumnType[] = [];

  constructor(mapping: RowMapping, database: Database, dialect: Dialect) {
    this.mapping = mapping;
    this.#database = database;
    this.#dialect = dialect;
    this.#quote = dialect.quote;
    this.#upsertTimeIndex = mapping.columns.findIndex((name) => name === mapping.upsertTime);
  }

  /**
   * Resolves with true if it has created the table. It checks first, so an existing table needs no permission to create
   * tables.
   */
  async createIfMissing(): Promise<boolean> {
    const { plan } = this.mapping;
    if (plan === undefined || (await this.exists())) return false;
    try {
      await this.#database.create(plan);
      return true;
    } catch (error) {
      // Another of the bridge's parallel connections may have created the table meanwhile.
      if (await this.exists()) return false;
      throw new ClusterError('unavailable', `cannot create the table ${plan.table}: ${errorText(error)}`, {
        cause: error,
      });
    }
  }

  /**
   * Reads the types of the columns, and resolves with true if they have changed. Rejects if the table or a column is
   * missing.
   */
  async readTypes(): Promise<boolean> {
    const { table, columns } = this.mapping;
    // With only `LIMIT 0`, PostgreSQL would plan the query for each partition, and wait for the lock of each.
    const sql = `SELECT ${columns.map(this.#quote).join()} FROM ${this.#quote(table)} WHERE 1 = 0 LIMIT 0`;
    const { types } = await this.#database.query(sql);
    if (isDeepStrictEqual(types, this.#types)) return false;
    this.#types = types;
    return true;
  }

  /** Converts a message to rows. Throws if a value does not fit its column. */
  toRows(message: BridgeMessage): Rows {
    const [types, dialect] = [this.#types, this.#dialect];
    const cells: Cell[][] = [];
    let previousValues: readonly unknown[] = [];
    for (const values of this.mapping.toRows(message)) {
      const row: Cell[] = [];
      for (const [at, value] of values.entries()) {
        // If the forward has the option `each`, a message becomes one row for each field of an object, and the other
        // columns have the same values in all these rows. Reuse the cell of the previous row, so that they share its
        // memory.
        const shared = Object.is(value, previousValues[at]) ? cells.at(-1)?.[at] : undefined;
        row.push(shared ?? toCell(value, types[at], dialect));
      }
      cells.push(row);
      previousValues = values;
    }
    // Reject NaN as the time of an upsert. PostgreSQL sorts it above all numbers, so no later row would ever replace
    // this one.
    if (
      types[this.#upsertTimeIndex]?.kind === 'number' &&
      !cells.every((row) => Number.isFinite(Number(row[this.#upsertTimeIndex])))
    ) {
      throw new ClusterError('invalid-value', `the column ${this.mapping.upsertTime} needs a number`);
    }
    return { cells, types };
  }

  /**
   * Writes all rows or none. Resolves with the reason if the rows may be the cause of a failure, and rejects for other
   * errors. `nowMs` is the wall time.
   */
  async insert(items: readonly EncodedMessage<Rows>[], nowMs: number): Promise<Refusal | undefined> {
    const refusal = await this.#insertConverted(items, nowMs);
    if (refusal === undefined || items.length > 1) return refusal;
    // A single message was rejected. If a column type has changed since its rows were converted, the message may not be
    // to blame, so convert and insert it once more.
    return (await this.readTypes()) ? this.#insertConverted(items, nowMs) : refusal;
  }

  async exists(): Promise<boolean> {
    try {
      await this.readTypes();
      return true;
    } catch (error) {
      if (this.#dialect.isMissingTable(error)) return false;
      throw error;
    }
  }

  async #insertConverted(items: readonly EncodedMessage<Rows>[], nowMs: number): Promise<Refusal | undefined> {
    const all: Cell[][] = [];
    try {
      for (const { data, message } of items) {
        const converted = data.types === this.#types ? data : this.toRows(message);
        for (const row of converted.cells) all.push(row);
      }
    } catch (error) {
      return errorToRefusal(error);
    }
    if (all.length === 0) return undefined;
    const time = this.#findUpsertOrder(nowMs);
    const rows = this.#newestOfEachKey(all, time?.order);
    const cells = rows.flat();
    const columns = this.mapping.columns.map(this.#quote);
    const placeholders = `(${columns.map(() => '?').join()})`;
    const table = this.#quote(this.mapping.table);
    const keys = this.mapping.upsert.map(this.#quote);
    const conflict = this.#dialect.onConflict({ table, columns, keys, time });
    const sql = `INSERT INTO ${table} (${columns.join()}) VALUES ${rows.map(() => placeholders).join()} ${conflict}`;
    let bytesLeft = this.#database.statementBytesMax - sql.length;
    if (cells.length > cellCountMax || cells.some((cell) => (bytesLeft -= escapedBytesMax(cell)) < 0)) {
      return { kind: 'too-large', reason: 'the rows of this message do not fit into one statement' };
    }
    try {
      await this.#database.query(sql, cells);
      return undefined;
    } catch (error) {
      const kind = this.#dialect.findRefusal(error, this.mapping.columns);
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
    const type = this.#types[this.mapping.columns.indexOf(columns.time)];
    const kind = type?.kind;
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
        toCell(kind === 'time' ? timeToDate(Math.ceil(timeMs)) : Math.ceil(timeMs), type, this.#dialect),
      );
      const { rows, types } = await this.#database.query(sql, [...keys.values(), ...range]);
      const rowsByTime = [...groupBy(rows, ([timeMs]) => Number(timeMs))];
      // The rows of the last millisecond of a full page may be incomplete. Drop them, and start the next page at that
      // time.
      startMs = rows.length === pageRows ? rowsByTime.pop()?.[0] : undefined;
      if (startMs !== undefined && rowsByTime.length === 0) {
        throw new ClusterError('too-large', `a device has ${pageRows} or more rows with one time`);
      }
      for (const [timeMs, group] of rowsByTime) {
        const values = group.map((row) => row.map((cell, at) => cellToValue(cell, types[at])).slice(1));
        for (const fields of toReports(columns, values)) {
          yield { timeMs, properties: Object.fromEntries(fields.filter(([, value]) => value !== null)) };
        }
      }
    }
  }

  /**
   * Returns the time column that an upsert compares, with the rule for comparing it. A column of another type than time
   * or number is only compared if the user has named it in `upsertTime`, because a time that is stored as a string need
   * not sort chronologically.
   */
  #findUpsertOrder(nowMs: number): { column: string; order: UpsertOrder } | undefined {
    const { upsertTime, isUpsertTimeExplicit } = this.mapping;
    const type = this.#types[this.#upsertTimeIndex];
    if (upsertTime === undefined || type === undefined) return undefined;
    if (!isUpsertTimeExplicit && type.kind !== 'time' && type.kind !== 'number') return undefined;
    return { column: this.#quote(upsertTime), order: new UpsertOrder(type, this.#dialect, nowMs) };
  }

  /**
   * Deduplicates the rows of an upsert, because PostgreSQL cannot change a row twice in one statement. Of rows with the
   * same time, the last one wins.
   */
  #newestOfEachKey(rows: readonly Cell[][], order: UpsertOrder | undefined): readonly Cell[][] {
    const keyIndexes = this.mapping.upsert.map((name) => this.mapping.columns.indexOf(name));
    if (keyIndexes.length === 0) return rows;
    const at = this.#upsertTimeIndex;
    const newest = new Map<string, Cell[]>();
    for (const row of rows) {
      const key = toJson(keyIndexes.map((keyIndex) => row[keyIndex]));
      if (order?.replaces(row[at] ?? null, newest.get(key)?.[at] ?? null) !== false) newest.set(key, row);
    }
    return [...newest.values()];
  }
}

/**
 * Converts the rows of one millisecond to reports, each a list of properties. With `pairs`, each row is one property of
 * a single report. Otherwise each row is a report.
 */
function toReports({ layout, values }: HistoryColumns, rows: readonly unknown[][]): [string, unknown][][] {
  if (layout === 'pairs') return [rows.map(([name, value]) => [String(name), value])];
  if (layout === 'columns') return rows.map((row) => values.map((name, at) => [name, row[at]]));
  return rows.map(([json]) =>
    fieldsOf(typeof json === 'string' ? parseJson(json) : (json ?? {}), 'the column with the properties'),
  );
}

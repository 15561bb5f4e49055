import type { Socket } from 'node:net';
import type { Sliced } from '../../../../base/time/slices.js';
import type { Refusal } from '../outcome.js';
import type { TablePlan } from './table-plan.js';
import type { DatabaseLogin } from '../../../../io/sql/sql-drivers.js';

/** A parameter of a statement. A list is only for a column that is an array. */
export type Cell = string | number | boolean | Uint8Array | null | readonly Cell[];

/** The types of columns whose values need a conversion. Only a `binary` column reads bytes as they are. */
export type ColumnKind = 'time' | 'json' | 'number' | 'binary' | 'other';

/** The type of a column. For an array of PostgreSQL, `kind` is that of its items. */
export interface ColumnType {
  readonly kind: ColumnKind;
  readonly isArray: boolean;
  /** The digits of a second that a `time` keeps. @defaultValue 3 */
  readonly digits?: number;
  /** A `time` that has only the day. */
  readonly isDay?: boolean;
}

/** What an INSERT does with a row that exists. All names are quoted. */
export interface Conflict {
  readonly table: string;
  readonly columns: readonly string[];
  /** Without keys, the row stays as it is. */
  readonly keys: readonly string[];
  /** The row also stays unless `order` lets the new value of this column replace the old one. */
  readonly time: { readonly column: string; readonly order: { toSql(next: string, old: string): string } } | undefined;
}

/** An open connection. Its time zone is UTC. */
export interface Database {
  /** The server closes the connection at a larger statement. */
  readonly statementBytesMax: number;
  /** Runs a statement with `?` for each parameter. */
  query(sql: string, cells?: readonly Cell[]): Promise<{ rows: unknown[][]; types: ColumnType[] }>;
  /** Writes the parameters into the statement, with pauses. Only for a driver that would do that in one step. */
  fill?(sql: string, cells: readonly Cell[]): Sliced<string>;
  /** Creates the table with its indexes, or nothing. Rejects if it exists. */
  create(plan: TablePlan): Promise<void>;
  close(): Promise<void>;
}

/** What differs between PostgreSQL and MySQL. */
export interface Dialect {
  readonly defaultPort: number;
  /** Makes an identifier of a name, which may have a schema before a dot. */
  readonly quote: (name: string) => string;
  /** Its numbers have no NaN and no infinity, so these are stored as NULL. */
  readonly lacksNan?: boolean;
  /** Rejects if the server is a read-only copy. The caller owns the socket. */
  connect(login: DatabaseLogin, socket: Socket, onError: (error: unknown) => void): Promise<Database>;
  /** The end of an INSERT. */
  onConflict(conflict: Conflict): string;
  /** `moreDigits` follow those of the milliseconds. */
  time(timeMs: number, moreDigits?: string): string;
  /** The cell for a text in a binary column. */
  binary(text: string): Cell;
  /** SQL for the milliseconds since 1970 of a column. */
  epochMs(column: string): string;
  /** `undefined` if the error is surely not caused by a value. `columns` are those that the statement fills. */
  findRefusal(error: unknown, columns: readonly string[]): Refusal['kind'] | undefined;
  isMissingTable(error: unknown): boolean;
}

/** The interfaces that let the SQL connector of bridges write to PostgreSQL and MySQL with the same code. */
import type { Socket } from 'node:net';
import type { Refusal } from '../outcome.ts';
import type { TablePlan } from './table-plan.ts';
import type { DatabaseLogin } from '../../../../io/sql/sql-drivers.ts';

/** A parameter of a statement. A list is only used for an array column. */
export type Cell = string | number | boolean | Uint8Array | null | readonly Cell[];

/** The kinds of column whose values need a conversion. Only a `binary` column accepts bytes unchanged. */
export type ColumnKind = 'time' | 'json' | 'number' | 'binary' | 'other';

/** The type of a column. For a PostgreSQL array, `kind` is the kind of its items. */
export interface ColumnType {
  readonly kind: ColumnKind;
  readonly isArray: boolean;
  /**
   * Number of fractional digits of a second that a `time` column stores.
   * @defaultValue 3
   */
  readonly digits?: number;
  /** True for a `time` column that stores only the date. */
  readonly isDay?: boolean;
}

/** Describes how an INSERT handles an existing row. All names are quoted. */
export interface Conflict {
  readonly table: string;
  readonly columns: readonly string[];
  /** The columns that identify a row to replace. If empty, the existing row is unchanged. */
  readonly keys: readonly string[];
  /** If set, the row is only replaced if `order` allows the new value of this column to replace the old one. */
  readonly time: { readonly column: string; readonly order: { toSql(next: string, old: string): string } } | undefined;
}

/** An open connection. Its time zone is UTC. */
export interface Database {
  /** Maximum size of a statement. The server closes the connection if it receives a larger one. */
  readonly statementBytesMax: number;
  /** Runs a statement with `?` for each parameter. */
  query(sql: string, cells?: readonly Cell[]): Promise<{ rows: unknown[][]; types: ColumnType[] }>;
  /** Creates the table and its indexes atomically. Rejects if the table exists. */
  create(plan: TablePlan): Promise<void>;
  close(): Promise<void>;
}

/** The differences between PostgreSQL and MySQL. */
export interface Dialect {
  readonly defaultPort: number;
  /** Quotes a name as an identifier. The name may have a schema before a dot. */
  readonly quote: (name: string) => string;
  /** True if the database has no NaN or infinity, so that these are stored as NULL. */
  readonly storesNanAsNull?: boolean;
  /** Logs in over `socket`, which the caller owns. Rejects if the server is a read-only replica. */
  connect(login: DatabaseLogin, socket: Socket, onError: (error: unknown) => void): Promise<Database>;
  /** Returns the conflict clause of an INSERT. */
  onConflict(conflict: Conflict): string;
  /** Formats a time. `moreDigits` are appended after the milliseconds. */
  time(timeMs: number, moreDigits?: string): string;
  /** Returns the cell for a string in a binary column. */
  binary(text: string): Cell;
  /** Returns SQL that converts a column to milliseconds since 1970. */
  epochMs(column: string): string;
  /**
   * Classifies an error: `refused` or `too-large` if a value is the cause, `unclear` if it may be, and `undefined` if
   * it certainly is not. `columns` are the columns that the statement fills.
   */
  findRefusal(error: unknown, columns: readonly string[]): Refusal['kind'] | undefined;
  isMissingTable(error: unknown): boolean;
}

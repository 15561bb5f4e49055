import type { Socket } from 'node:net';
import type { Refusal } from '../outcome.js';
import type { DatabaseLogin } from '../../../../io/sql/sql-drivers.js';

/** A parameter of a statement. */
export type Cell = string | number | boolean | Uint8Array | null;

/** The types of columns whose values need a conversion. Only a `binary` column reads bytes as they are. */
export type ColumnKind = 'time' | 'json' | 'number' | 'binary' | 'other';

/** An open connection. Its time zone is UTC. */
export interface Database {
  /** The server closes the connection at a larger statement. */
  readonly statementBytesMax: number;
  /** Runs a statement with `?` for each parameter. */
  query(sql: string, cells?: readonly Cell[]): Promise<{ rows: unknown[][]; kinds: ColumnKind[] }>;
  close(): Promise<void>;
}

/** What differs between PostgreSQL and MySQL. */
export interface Dialect {
  readonly defaultPort: number;
  readonly quote: string;
  /** Its numbers have no NaN and no infinity, so these are stored as NULL. */
  readonly lacksNan?: boolean;
  /** Rejects if the server is a read-only copy. The caller owns the socket. */
  connect(login: DatabaseLogin, socket: Socket, onError: (error: unknown) => void): Promise<Database>;
  /** The end of an INSERT. Without keys, a row that exists stays as it is. */
  onConflict(columns: readonly string[], keys: readonly string[]): string;
  time(timeMs: number): string;
  /** SQL for the milliseconds since 1970 of a column. */
  epochMs(column: string): string;
  /** `undefined` if the error is surely not caused by a value. */
  findRefusal(error: unknown): Refusal['kind'] | undefined;
}

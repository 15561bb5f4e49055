/**
 * The interface that PostgreSQL, ClickHouse and InfluxDB implement to store a history. Each has two tables: one for
 * *readings*, which are the values of device properties, and one for *entries*, which are events, commands, connects
 * and alarms. A *summary* has the statistics of one property of a device in one period.
 */
import type { Clock } from '../../../base/clock.ts';
import type { BridgeServer } from '../../bridges/api/bridge.ts';
import type { Refusal } from '../../bridges/api/feature-bridge.ts';
import type { HistoryEntry, HistoryEntryKind, HistoryValue } from '../api.ts';
import type { DeviceRange } from '../history-store.ts';

/** A result row, keyed by column name. `rows.ts` has the functions that parse it. */
export type Row = Readonly<Record<string, unknown>>;

/** One row of the readings table. */
export interface Reading {
  readonly device: string;
  readonly property: string;
  readonly timeMs: number;
  readonly value: HistoryValue;
}

/** The rows that one batch writes. Contains no duplicate readings or entries. */
export interface Changes {
  readonly readings: readonly Reading[];
  readonly entries: readonly HistoryEntry[];
}

/** Selects the first `limit` rows of a time range. */
export interface Window {
  readonly fromMs: number;
  /** Exclusive. */
  readonly toMs: number;
  readonly limit: number;
}

/** Selects readings. The lists are never empty. */
export interface ReadingFilter extends Window {
  readonly devices: readonly string[];
  readonly properties: readonly string[] | undefined;
}

/** Selects summaries of equally long periods. The range may cover only part of the first and the last period. */
export interface SummaryFilter extends ReadingFilter {
  /** The start of period 0. */
  readonly originMs: number;
  readonly everyMs: number;
  /**
   * Whether the first and last values are needed. If false, the columns `first_…` and `last_…` may be missing, except
   * for the times.
   */
  readonly needsFirstAndLast: boolean;
  /** Whether the column `increase`, the consumption that a meter has counted, is needed. */
  readonly needsIncrease: boolean;
}

/** Selects entries. The lists are never empty. */
export interface EntryFilter extends Window {
  readonly devices: readonly string[] | undefined;
  readonly kinds: readonly HistoryEntryKind[];
  readonly name: string | undefined;
}

/**
 * The operations that each kind of database implements. An implementation connects on demand, and gives each statement
 * a deadline.
 */
export interface HistoryDatabase {
  /** Whether `summarize` can compute the column `increase`, the consumption that a meter has counted. */
  readonly supportsIncrease: boolean;
  /** Maximum number of devices in one call of `remove`. */
  readonly devicesPerRemovalMax: number;
  /** Creates any missing tables. Several nodes may call this concurrently. */
  prepare(): Promise<void>;
  /**
   * Writes rows, and MUST be idempotent. Resolves with a refusal if the server rejects a row, and rejects if the server
   * itself fails.
   */
  write(changes: Changes): Promise<Refusal | undefined>;
  /**
   * Runs one step of deleting all rows of these devices. Nothing is written for them meanwhile. Resolves with the
   * devices that need another step.
   */
  remove(devices: readonly string[]): Promise<readonly string[]>;
  /** Runs one step of deleting readings. Resolves with true if none are left. */
  removeRange(range: DeviceRange): Promise<boolean>;
  /** Deletes rows older than `beforeMs`. Some may remain until a later call. */
  expire(beforeMs: number): Promise<void>;
  /**
   * Returns rows with the column `device`, for the names that begin with `prefix`. The rows are unordered and may
   * repeat.
   */
  listDevices(prefix: string, limit: number): Promise<readonly Row[]>;
  /** Returns unordered rows for `rowToSummary`. They need not be exact for numbers beyond 2^53. */
  summarize(filter: SummaryFilter): Promise<readonly Row[]>;
  /** Returns rows for `rowToReading`, ordered by time. */
  readReadings(filter: ReadingFilter): Promise<readonly Row[]>;
  /** Returns rows for `rowToEntry`, ordered by time. */
  readEntries(filter: EntryFilter): Promise<readonly Row[]>;
  /** Aborts the running statements. */
  close(): Promise<void>;
}

/** Table names. They contain only letters, digits, `_` and `-`. */
export interface Tables {
  readonly readings: string;
  readonly entries: string;
}

/** How to reach the database of a history, and which tables to use. */
export interface DatabaseConfig {
  readonly clock: Clock;
  /** Resolves with the server's address and the current secrets. */
  readonly openServer: () => Promise<BridgeServer>;
  readonly tables: Tables;
  readonly timeoutMs: number;
}

/** Creates a `HistoryDatabase` without connecting yet. */
export type OpenDatabase = (config: DatabaseConfig) => HistoryDatabase;

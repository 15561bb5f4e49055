import type { Clock } from '../../../base/clock.js';
import type { BridgeServer } from '../../bridges/api/bridge.js';
import type { Refusal } from '../../bridges/api/feature-bridge.js';
import type { HistoryEntry, HistoryEntryKind, HistoryValue } from '../api.js';
import type { DeviceRange } from '../history-store.js';

/** A row of an answer, by the names of its columns. `rows.ts` reads it. */
export type Row = Readonly<Record<string, unknown>>;

/** One row of the table of readings. */
export interface Reading {
  readonly device: string;
  readonly property: string;
  readonly timeMs: number;
  readonly value: HistoryValue;
}

/** What a batch writes. No reading and no entry is in it twice. */
export interface Changes {
  readonly readings: readonly Reading[];
  readonly entries: readonly HistoryEntry[];
}

/** The first rows of a range of time. */
export interface Window {
  readonly fromMs: number;
  /** Not included. */
  readonly toMs: number;
  readonly limit: number;
}

/** Selects readings. No list is empty. */
export interface ReadingFilter extends Window {
  readonly devices: readonly string[];
  readonly properties: readonly string[] | undefined;
}

/** Asks for summaries of periods of one length. The range may cut the first and the last one. */
export interface SummaryFilter extends ReadingFilter {
  /** The start of period 0. */
  readonly originMs: number;
  readonly everyMs: number;
  /** Without it, the columns `first_…` and `last_…` may be missing, except for the times. */
  readonly needsEnds: boolean;
  readonly needsIncrease: boolean;
}

/** Selects entries. No list is empty. */
export interface EntryFilter extends Window {
  readonly devices: readonly string[] | undefined;
  readonly kinds: readonly HistoryEntryKind[];
  readonly name: string | undefined;
}

/** The statements of one kind of database. It connects when it is needed, and each statement has a deadline. */
export interface HistoryDatabase {
  /** False if `summarize` never has the column `increase`. */
  readonly countsMeters: boolean;
  /** The most devices for one call of `remove`. */
  readonly removedAtOnce: number;
  /** Creates the tables that are missing. Several nodes may do that at once. */
  prepare(): Promise<void>;
  /** Doing it twice MUST change nothing. Resolves with the reason if the server refuses a row; rejects if the server is at fault. */
  write(changes: Changes): Promise<Refusal | undefined>;
  /** One step in deleting all rows of these devices, for which nobody writes meanwhile. Resolves with those that need a further step. */
  remove(devices: readonly string[]): Promise<readonly string[]>;
  /** One step in deleting readings. Resolves with true if none is left. */
  removeRange(range: DeviceRange): Promise<boolean>;
  /** Deletes rows before this time. Some may stay until a later call. */
  expire(beforeMs: number): Promise<void>;
  /** Rows with `device`, in any order and with repetitions. Each name begins with `prefix`. */
  listDevices(prefix: string, limit: number): Promise<readonly Row[]>;
  /** Rows for `rowToSummary`, in any order. They need not be exact for numbers beyond 2^53. */
  summarize(filter: SummaryFilter): Promise<readonly Row[]>;
  /** Rows for `rowToReading`, by time. */
  readReadings(filter: ReadingFilter): Promise<readonly Row[]>;
  /** Rows for `rowToEntry`, by time. */
  readEntries(filter: EntryFilter): Promise<readonly Row[]>;
  /** Ends the statements that run. */
  close(): Promise<void>;
}

/** The names of the tables. They have only letters, digits, `_` and `-`. */
export interface Tables {
  readonly readings: string;
  readonly entries: string;
}

/** Where a database is. */
export interface DatabasePlace {
  readonly clock: Clock;
  /** Gives the current secrets. */
  readonly openServer: () => Promise<BridgeServer>;
  readonly tables: Tables;
  readonly timeoutMs: number;
}

/** Opens nothing yet. */
export type OpenDatabase = (place: DatabasePlace) => HistoryDatabase;

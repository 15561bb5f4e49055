import type { Given } from '../../config/field.ts';
import type {
  compactOptions,
  entryFields,
  moveOptions,
  pagingFields,
  queryOptions,
  rangeFields,
  readOptions,
  removeRangeOptions,
} from './method-options.ts';
import type { DeviceName } from '../devices/api.ts';
import type {
  HistoryCompleteness,
  HistoryEntry,
  HistoryPoint,
  HistorySeries,
  HistoryValue,
} from './api/history-data.ts';

export type {
  HistoryAggregate,
  HistoryCompleteness,
  HistoryEntry,
  HistoryEntryKind,
  HistoryFill,
  HistoryPoint,
  HistorySeries,
  HistoryValue,
} from './api/history-data.ts';

/**
 * The stored readings and timeline of devices. A query beyond the stated limits rejects immediately with `too-large`,
 * and the message says what to change.
 */
export interface History {
  /** Aggregates of readings, for each period. */
  query(query: HistoryQuery): Promise<HistoryAnswer>;
  /** One page of readings as they were reported, by device and then by time. */
  points(query: HistorySelection & HistoryPaging): Promise<HistoryPage<HistoryPoint>>;
  /** Streams all selected readings, with backpressure from the reader. Their number has no limit. */
  read(query: HistorySelection): AsyncIterable<HistoryPoint>;
  /** One page of events, commands, connects and alarms, by time. */
  entries(query: HistoryEntryQuery & HistoryPaging): Promise<HistoryPage<HistoryEntry>>;
  /**
   * Stores up to 10,000 points from another source. One invalid point rejects them all. A reading replaces an earlier
   * one of the same device, property and time.
   */
  write(points: readonly HistoryWrittenPoint[]): Promise<void>;
  /** Deletes everything that is stored for a device up to now. */
  remove(device: DeviceName): Promise<void>;
  /** Deletes readings of a device, and corrects their summaries. Events and other entries stay. */
  removeRange(range: HistoryRemovedRange): Promise<HistoryCorrected>;
  /**
   * Moves the whole history of a device to another one, after it was renamed or replaced. The directory does not
   * change.
   */
  move(move: HistoryMove): Promise<HistoryCorrected>;
  /**
   * Compacts the embedded histories now, and erases removed devices from the disks, which would otherwise happen within
   * a day. Resolves with the names of the histories. Rejects with `disk-full` within seconds if a disk has too little
   * space, and with `deadline-exceeded` after 10 minutes. The work continues automatically.
   */
  compact(options?: Given<typeof compactOptions>): Promise<readonly string[]>;
  /** The histories of the cluster, by name. */
  list(): Promise<readonly HistoryInfo[]>;
}

/** One history. */
export interface HistoryInfo {
  readonly name: string;
  /** The recorded products. It is missing if the history records all products that no other history lists. */
  readonly products?: readonly string[];
  /** How long readings are kept. */
  readonly keepMs: number;
  /** How long summaries are kept. A database has no summaries, so there it equals `keepMs`. */
  readonly keepSummariesMs: number;
  /** The type of its database. It is missing if the history is stored on the nodes. */
  readonly database?: 'postgresql' | 'clickhouse' | 'influxdb';
}

/** Devices and a range of time. */
export interface HistoryRange extends Given<typeof rangeFields> {}

/** Selects readings. */
export interface HistorySelection extends Given<typeof readOptions> {}

/** A query for aggregates. */
export interface HistoryQuery extends Given<typeof queryOptions> {}

/** Aggregates as columns: each list of values has one item for each of `timesMs`. */
export interface HistoryAnswer extends HistoryCompleteness {
  /** The start of each period. */
  readonly timesMs: readonly number[];
  readonly series: readonly HistorySeries[];
}

/** A point for `write`. */
export interface HistoryWrittenPoint extends Omit<HistoryPoint, 'properties'> {
  /**
   * The values by their paths. An object becomes further paths, an array becomes its JSON string, and `null` is not a
   * reading.
   */
  readonly properties: Readonly<Record<string, HistoryValue | object | null>>;
}

/** The readings to delete. It has `time`, or both `from` and `to`. */
export interface HistoryRemovedRange extends Given<typeof removeRangeOptions> {}

/** Where the history of a device goes. */
export interface HistoryMove extends Given<typeof moveOptions> {}

/** The result of a correction. */
export interface HistoryCorrected {
  /** The number of readings that were deleted or moved, including those that exist only in a summary. */
  readonly readings: number;
}

/** Selects entries. */
export interface HistoryEntryQuery extends Given<typeof entryFields> {}

/** Selects one page. */
export interface HistoryPaging extends Given<typeof pagingFields> {}

/** A page. The last one has no `next`. */
export interface HistoryPage<Item> extends HistoryCompleteness {
  readonly items: readonly Item[];
  readonly next?: string;
}

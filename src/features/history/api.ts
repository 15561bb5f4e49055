import type { Duration } from '../../config/units.ts';
import type { DeviceFilter, DeviceName } from '../devices/api.ts';
import type {
  HistoryAggregate,
  HistoryCompleteness,
  HistoryEntry,
  HistoryEntryKind,
  HistoryFill,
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
  compact(): Promise<readonly string[]>;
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

/** A date, milliseconds since 1970, an ISO 8601 string, or a duration before now such as `2h`. */
export type HistoryTime = Date | number | string;

/** Devices and a range of time. */
export interface HistoryRange extends DeviceFilter {
  /** The start of the range of time. @defaultValue one hour before `to` */
  readonly from?: HistoryTime;
  /** The end of the range of time, which is not included. @defaultValue now */
  readonly to?: HistoryTime;
  /** The time zone of days, weeks and months, and of dates that name none, such as `Europe/Berlin`. @defaultValue 'UTC' */
  readonly zone?: string;
  /** Reads this history, such as the one that a product had before. @defaultValue the one that records each product now */
  readonly history?: string;
  readonly signal?: AbortSignal;
}

/** Selects readings. */
export interface HistorySelection extends HistoryRange {
  /** Paths such as `motor.speed`. The path of an object selects all that is in it. @defaultValue all */
  readonly properties?: readonly string[];
}

/** A query for aggregates. */
export interface HistoryQuery extends HistorySelection {
  /** A fixed length such as `5m`, or a period of the calendar. Weeks begin on Monday. @defaultValue one period for the whole range */
  readonly every?: Duration | 'day' | 'week' | 'month';
  /** What is computed for each period. @defaultValue ['mean'] */
  readonly aggregates?: readonly HistoryAggregate[];
  /** One series for each `device`, for `all` together, or for each value of a label, as in `label:site`. @defaultValue 'device' */
  readonly by?: 'device' | 'all' | `label:${string}`;
  /** What a period without readings gets. @defaultValue 'empty', which is `null` */
  readonly fill?: HistoryFill;
  /**
   * The value whose time `hoursInState` counts. It is compared as a string. By default, `true` and all numbers but 0
   * count.
   */
  readonly state?: string | number | boolean;
}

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

/** What `removeRange` and `move` have in common. */
export interface HistoryCorrection extends Pick<HistoryRange, 'history' | 'signal'> {
  readonly device: DeviceName;
  /** Only counts the readings, and changes nothing. @defaultValue false */
  readonly dryRun?: boolean;
}

/** The readings to delete. It has `time`, or both `from` and `to`. */
export interface HistoryRemovedRange extends HistoryCorrection, Pick<HistorySelection, 'zone' | 'properties'> {
  /** The time of one reading, to the millisecond. */
  readonly time?: HistoryTime;
  readonly from?: HistoryTime;
  /** The end of the range of time, which is not included. */
  readonly to?: HistoryTime;
}

/** Where the history of a device goes. */
export interface HistoryMove extends HistoryCorrection {
  /** The device that receives the history. It keeps its own readings. One history must record both devices. */
  readonly target: DeviceName;
  /** Properties whose meter was replaced. `increase` does not count the step from the one device to the other. @defaultValue none */
  readonly meters?: readonly string[];
  /**
   * Allows the readings of the two devices to overlap in time.
   * @defaultValue false
   */
  readonly merge?: boolean;
}

/** The result of a correction. */
export interface HistoryCorrected {
  /** The number of readings that were deleted or moved, including those that exist only in a summary. */
  readonly readings: number;
}

/** Selects entries. */
export interface HistoryEntryQuery extends HistoryRange {
  /** Only entries of these kinds. @defaultValue all */
  readonly kinds?: readonly HistoryEntryKind[];
  /** Only entries with this name. @defaultValue all */
  readonly name?: string;
}

/** Selects one page. */
export interface HistoryPaging {
  /**
   * The maximum number of items, from 1 to 10,000.
   * @defaultValue 1000
   */
  readonly limit?: number;
  /** The `next` of the previous page. */
  readonly after?: string;
}

/** A page. The last one has no `next`. */
export interface HistoryPage<Item> extends HistoryCompleteness {
  readonly items: readonly Item[];
  readonly next?: string;
}

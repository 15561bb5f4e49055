/**
 * The interface between the query layer of the device history and its storage backends: the embedded store on the
 * nodes, and external databases. A *reading* is the value of one property of a device at one time, and a *point* has
 * the readings of one device at one time. An *entry* is an event, a command, a connect or an alarm. A *summary* has the
 * statistics of the readings of one period, from which aggregates are computed.
 */
import type { CancelToken } from '../../base/cancel.ts';
import type {
  HistoryAggregate,
  HistoryCompleteness,
  HistoryEntry,
  HistoryEntryKind,
  HistoryPoint,
} from './api/history-data.ts';
import type { DatabaseSettings } from './databases/options.ts';
import type { Summary } from './machine/summary.ts';

/**
 * Devices and a time range. Permissions, tenants and labels are resolved earlier, so a store sees only cluster-wide
 * device names.
 */
export interface StoreRange {
  /** Device names as `product/id`, sorted by code units. */
  readonly devices: readonly string[];
  readonly fromMs: number;
  /** End of the range, exclusive. */
  readonly toMs: number;
}

/** Selects readings. */
export interface StoreSelection extends StoreRange {
  /** Property paths, each of which also selects the paths below it. `undefined` selects all. */
  readonly properties: readonly string[] | undefined;
}

/** Readings of one device. */
export interface DeviceRange extends Omit<StoreSelection, 'devices'> {
  readonly device: string;
}

/** A query for summaries. */
export interface StoreQuery extends StoreSelection {
  /**
   * Start of each period, in ascending order. A period ends where the next begins. Only readings within the range
   * count.
   */
  readonly startsMs: readonly number[];
  /** The requested aggregates. A store may omit the parts of a summary that they do not need. */
  readonly aggregates: readonly HistoryAggregate[];
  /**
   * Size of the whole query relative to this partition's share of it. The limits apply to the whole query.
   * @defaultValue 1
   */
  readonly costFactor?: number;
}

/** The summaries of one property of one device, for the periods that have readings, oldest first. */
export interface DeviceSummaries {
  readonly device: string;
  readonly property: string;
  /** For each summary, the index of its period in `startsMs`. */
  readonly periods: readonly number[];
  readonly summaries: readonly Summary[];
}

/** Selects entries. */
export interface StoreEntryQuery extends Omit<StoreRange, 'devices'> {
  /** The selected devices. `undefined` selects all entries, including those without a device. */
  readonly devices: readonly string[] | undefined;
  readonly kinds: readonly HistoryEntryKind[];
  readonly name: string | undefined;
}

/** A store's statement on how complete the results of a query will be. */
export interface StoreCompleteness extends HistoryCompleteness {
  /**
   * The leader that made the statement, the number of losses that it had detected by then, and the range. Only an
   * embedded store has leaders.
   */
  readonly origin?: {
    /** The id of the leader. */
    readonly keeper: string;
    readonly losses: number;
    readonly fromMs: number;
    readonly toMs: number;
  };
  /** Removed devices whose rows are still in the database. Results omit them. */
  readonly removed?: readonly string[];
  /** The statement of each partition, or `undefined` for one that was not queried. */
  readonly partitions?: readonly (StoreCompleteness | undefined)[];
}

/**
 * Storage backend of a history. All stores MUST give the same results: there is one reading for each device, property
 * and time, and the last write wins. Lists are streamed in batches, with backpressure from the reader.
 */
export interface HistoryStore {
  /**
   * Called before a query, to find out how complete its results can be. The result is passed to the read methods as
   * `promised`, and they MUST return everything that it declares complete, or reject with `unavailable`. `devices` is
   * given if the query reads only those.
   */
  catchUp(
    range: Pick<StoreRange, 'fromMs' | 'toMs'>,
    cancel: CancelToken,
    devices?: readonly string[],
  ): Promise<StoreCompleteness>;
  /** Lists the sorted names of the devices that have a history, including those that are no longer in the directory. */
  listDevices(
    product: string | undefined,
    cancel: CancelToken,
    promised?: StoreCompleteness,
  ): AsyncIterable<readonly string[]>;
  /**
   * Yields one item for each device and property that has readings. In a large result, further items may follow with
   * later readings, even of the same period. MUST reject with `too-large` before doing work beyond its limits.
   */
  summarize(
    query: StoreQuery,
    cancel: CancelToken,
    promised?: StoreCompleteness,
  ): AsyncIterable<readonly DeviceSummaries[]>;
  /** Yields readings, sorted by device and then by time. */
  readPoints(
    selection: StoreSelection,
    cancel: CancelToken,
    promised?: StoreCompleteness,
  ): AsyncIterable<readonly HistoryPoint[]>;
  /** Yields entries, sorted by time, in a stable order for equal times. */
  readEntries(
    query: StoreEntryQuery,
    cancel: CancelToken,
    promised?: StoreCompleteness,
  ): AsyncIterable<readonly HistoryEntry[]>;
  /** Resolves when the points are as durable as an acknowledged report. */
  write(points: readonly HistoryPoint[], cancel: CancelToken): Promise<void>;
  remove(device: string, cancel: CancelToken): Promise<void>;
  /**
   * Deletes the selected readings that were acknowledged before the call. Resolves when results and summaries no longer
   * include them.
   */
  removeRange(range: DeviceRange, cancel: CancelToken): Promise<void>;
  /**
   * Moves all data of a device to another one, which keeps its own. Of two readings with the same property and time,
   * either may stay.
   */
  move(device: string, target: string, cancel: CancelToken): Promise<void>;
  /** Runs the pending compaction now. A database schedules its own, and does not have this method. */
  compact?(cancel: CancelToken): Promise<void>;
}

/** A history and access to its store. All names are cluster-wide. */
export interface NamedStore {
  readonly name: string;
  readonly tenant: string | undefined;
  /** The recorded products, or `undefined` for all products of its tenant that no other history lists. */
  readonly products: readonly string[] | undefined;
  readonly keepMs: number;
  readonly keepSummariesMs: number;
  readonly database?: DatabaseSettings['type'] | undefined;
  /** Returns the store, which stays valid if the document changes. Throws `unavailable` while it is not running. */
  open(): HistoryStore;
}

/** The stores of a cluster. */
export interface HistoryStores {
  /**
   * Returns the store that records a product, given its cluster-wide name, or `undefined` if the product has no
   * history.
   */
  find(product: string): NamedStore | undefined;
  /** Lists the stores of a tenant, or all stores if `tenant` is undefined. */
  list(tenant: string | undefined): readonly NamedStore[];
}

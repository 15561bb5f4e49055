import type { CancelToken } from '../../base/cancel.js';
import type {
  HistoryAggregate,
  HistoryCompleteness,
  HistoryEntry,
  HistoryEntryKind,
  HistoryPoint,
} from './api/history-data.js';
import type { DatabaseSettings } from './databases/options.js';
import type { Summary } from './machine/summary.js';

/** Devices and a range. Rights, tenants and labels are decided before: a store gets names as the cluster has them. */
export interface StoreRange {
  /** `product/id`, sorted by code units. */
  readonly devices: readonly string[];
  readonly fromMs: number;
  /** Not included. */
  readonly toMs: number;
}

/** Selects readings. */
export interface StoreSelection extends StoreRange {
  /** Each selects this path and those below it. `undefined` selects all. */
  readonly properties: readonly string[] | undefined;
}

/** Readings of one device. */
export interface DeviceRange extends Omit<StoreSelection, 'devices'> {
  readonly device: string;
}

/** Asks for summaries. */
export interface StoreQuery extends StoreSelection {
  /** The start of each period, rising. A period ends where the next begins. Only readings in the range count. */
  readonly startsMs: readonly number[];
  /** A store may leave out the parts of a summary that these do not need. */
  readonly aggregates: readonly HistoryAggregate[];
  /** How many times larger the whole question is, of which a partition gets this part. The limits hold for the whole. @defaultValue 1 */
  readonly costFactor?: number;
}

/** The summaries of one property of one device, for the periods that have readings, oldest first. */
export interface DeviceSummaries {
  readonly device: string;
  readonly property: string;
  /** For each summary, the index of its period in `startsMs`. */
  readonly periods: readonly number[];
  readonly summaries: readonly Summary[];
  /** The last number in the earlier items of this device and property. Only nodes of release 98126cf8 read it, for `increase`. */
  readonly numberBefore?: number | bigint;
}

/** Selects entries. */
export interface StoreEntryQuery extends Omit<StoreRange, 'devices'> {
  /** `undefined` selects all, also the entries without a device. */
  readonly devices: readonly string[] | undefined;
  readonly kinds: readonly HistoryEntryKind[];
  readonly name: string | undefined;
}

/** What a store has said about the answers to a question. */
export interface StoreCompleteness extends HistoryCompleteness {
  /** The leader that has said it, how many losses it had found by then, and the range. Only an embedded store has leaders. */
  readonly origin?: {
    /** The id of the leader. */
    readonly keeper: string;
    readonly losses: number;
    readonly fromMs: number;
    readonly toMs: number;
  };
  /** Removed devices whose rows a database still has. The lists leave them out. */
  readonly removed?: readonly string[];
  /** What each partition has said, if it was asked. */
  readonly partitions?: readonly (StoreCompleteness | undefined)[];
}

/**
 * Where the history of some products is. All stores MUST give the same answers: there is one reading for a device, a
 * property and a time, and the one that was stored last counts. Lists come in batches, with backpressure from the reader.
 */
export interface HistoryStore {
  /**
   * Called before a question, whose lists get the result as `promised`. Such a list MUST have all that was called complete, or reject
   * with `unavailable`. `devices` is given if the question reads no others.
   */
  catchUp(
    range: Pick<StoreRange, 'fromMs' | 'toMs'>,
    cancel: CancelToken,
    devices?: readonly string[],
  ): Promise<StoreCompleteness>;
  /** The names of the devices that have a history, also of those that the directory has forgotten. Sorted. */
  listDevices(
    product: string | undefined,
    cancel: CancelToken,
    promised?: StoreCompleteness,
  ): AsyncIterable<readonly string[]>;
  /**
   * One item for each device and property that has readings. In a large answer, further items may follow with later readings, also of
   * the same period. MUST reject with `too-large` before work beyond its limits.
   */
  summarize(
    query: StoreQuery,
    cancel: CancelToken,
    promised?: StoreCompleteness,
  ): AsyncIterable<readonly DeviceSummaries[]>;
  /** By device, and then by time. */
  readPoints(
    selection: StoreSelection,
    cancel: CancelToken,
    promised?: StoreCompleteness,
  ): AsyncIterable<readonly HistoryPoint[]>;
  /** By time, and in an order that stays the same for equal times. */
  readEntries(
    query: StoreEntryQuery,
    cancel: CancelToken,
    promised?: StoreCompleteness,
  ): AsyncIterable<readonly HistoryEntry[]>;
  /** Resolves when the points are as safe as an acknowledged report. */
  write(points: readonly HistoryPoint[], cancel: CancelToken): Promise<void>;
  remove(device: string, cancel: CancelToken): Promise<void>;
  /** Deletes these readings, as far as they were acknowledged before. Resolves when answers and summaries lack them. */
  removeRange(range: DeviceRange, cancel: CancelToken): Promise<void>;
  /** Gives all data of a device to another one, which keeps its own. Of two readings with the same property and time, either may stay. */
  move(device: string, target: string, cancel: CancelToken): Promise<void>;
  /** Does now the work that would come later. A database plans its own work, and lacks this method. */
  compact?(cancel: CancelToken): Promise<void>;
}

/** A history, with the names that the cluster has. */
export interface NamedStore {
  readonly name: string;
  readonly tenant: string | undefined;
  /** `undefined` for all products of its tenant that no other history names. */
  readonly products: readonly string[] | undefined;
  readonly keepMs: number;
  readonly keepSummariesMs: number;
  readonly database?: DatabaseSettings['type'] | undefined;
  /** Throws `unavailable` while the store does not run. */
  open(): HistoryStore;
}

/** The stores of a cluster. */
export interface HistoryStores {
  /** The store that records a product, by the name that the cluster has for it. `undefined` if it has no history. */
  find(product: string): NamedStore | undefined;
  /** All stores of a tenant, or with `undefined` all that there are. */
  list(tenant: string | undefined): readonly NamedStore[];
}

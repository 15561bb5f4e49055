import type { Observable } from 'rxjs';
import type { Duration } from '../../config/units.js';

/**
 * Data that all nodes read and change, without a majority. Names have 1 to 256 bytes, keys and members 1 to 1024. Values are JSON, up to 64 KiB.
 * A call waits up to 10 s for the owner. After `link-lost` or `deadline-exceeded` it may have had its effect. Observables outlast an outage, and
 * complete when the node stops.
 */
export interface SharedData {
  map<Value = unknown>(name: string): SharedMap<Value>;
  counter(name: string): SharedCounter;
  set(name: string): SharedSet;
  queue<Value = unknown>(name: string): SharedQueue<Value>;
  /** Lets this node keep shared data from now on. The first call of a collection does that too. */
  join(): Promise<void>;
}

/** What maps, counters, sets and queues have in common. */
export interface SharedCollection {
  /** Deletes everything, in steps of 2,000 entries. */
  clear(): Promise<void>;
  /** True if entries may be missing, because the owner and its replica were both dead or partitioned. */
  isPartial(): Promise<boolean>;
}

/** Options of a write. */
export interface SharedWriteOptions {
  /** The entry is deleted after this time. @defaultValue it stays */
  readonly ttl?: Duration;
  /** `ttl` in milliseconds. */
  readonly ttlMs?: number;
}

/** A change of a map. `delete` has the last value. */
export interface SharedMapChange<Value> {
  readonly type: 'set' | 'delete';
  readonly key: string;
  readonly value: Value;
}

/** A change of a set or a queue. */
export interface SharedItemChange<Value> {
  readonly type: 'add' | 'delete';
  readonly value: Value;
}

/** Values by key. After a partition the newest value of each key stays. */
export interface SharedMap<Value = unknown> extends SharedCollection {
  get(key: string): Promise<Value | undefined>;
  set(key: string, value: Value, options?: SharedWriteOptions): Promise<void>;
  /** Resolves with `false` if the key has a value already. */
  setIfAbsent(key: string, value: Value, options?: SharedWriteOptions): Promise<boolean>;
  /** Resolves with `false` if the key had no value. */
  delete(key: string): Promise<boolean>;
  size(): Promise<number>;
  entries(): Promise<Map<string, Value>>;
  /** Loads a copy that follows the map, for reads without a call. */
  local(): Promise<LocalMap<Value>>;
  /** A `set` for each entry first, then each change. */
  readonly changes$: Observable<SharedMapChange<Value>>;
}

/** A copy of a map on this node. A change arrives shortly after it is confirmed, also one of this node. */
export interface LocalMap<Value = unknown> {
  /** All readers get the same object: do not change it. */
  get(key: string): Value | undefined;
  /** The time since the owner last answered. About a second at most while all is well. */
  readonly ageMs: number;
  /** Stops following the map. */
  close(): void;
}

/** An integer that begins at 0. After a partition the changes of both sides count. */
export interface SharedCounter extends SharedCollection {
  /** Adds an integer, 1 by default. Resolves with the new value. */
  add(amount?: number): Promise<number>;
  get(): Promise<number>;
  /** The value first, then each new one. Values that follow each other quickly may be skipped. */
  readonly value$: Observable<number>;
}

/** Texts, each at most once. After a partition the members of both sides stay. */
export interface SharedSet extends SharedCollection {
  /** Resolves with `false` if it was a member already. Its time to live is replaced then too. */
  add(member: string, options?: SharedWriteOptions): Promise<boolean>;
  has(member: string): Promise<boolean>;
  delete(member: string): Promise<boolean>;
  size(): Promise<number>;
  values(): Promise<string[]>;
  /** An `add` for each member first, then each change. */
  readonly changes$: Observable<SharedItemChange<string>>;
}

/** Options of `take`. */
export interface SharedTakeOptions {
  /** How long to wait for an item. @defaultValue 0 */
  readonly wait?: Duration;
  /** `wait` in milliseconds. */
  readonly waitMs?: number;
  /** Ends the wait with `cancelled`. An item that is on its way is still returned. */
  readonly signal?: AbortSignal;
}

/** First in, first out. After a partition the items of both sides stay. */
export interface SharedQueue<Value = unknown> extends SharedCollection {
  push(value: Value): Promise<void>;
  /** Removes the oldest item and resolves with it; with `undefined` if there is none. */
  take(options?: SharedTakeOptions): Promise<Value | undefined>;
  size(): Promise<number>;
  /** An `add` for each item first, then each change. */
  readonly changes$: Observable<SharedItemChange<Value>>;
}

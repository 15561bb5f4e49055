import type { Observable } from 'rxjs';
import type { Given } from '../../config/field.ts';
import type { callOptions, takeOptions, writeOptions } from './method-options.ts';

/**
 * Data that all nodes read and change. Each map, counter, set or queue is held by one node, its
 * owner. Names have 1 to 256 bytes, keys and members 1 to 1024. Values are data, up to 64 KiB.
 *
 * A call waits up to 10 s for the owner. A call that fails with `link-lost` or `deadline-exceeded` may still have taken
 * effect. Observables continue after an outage, and complete when the node stops.
 *
 * With a registry, a collection is available only on the side of a partition that has its majority, and never starts
 * again empty. With the node option `strict: false`, both sides continue and are merged.
 */
export interface SharedData {
  map<Value = unknown>(name: string): SharedMap<Value>;
  counter(name: string): SharedCounter;
  set(name: string): SharedSet;
  queue<Value = unknown>(name: string): SharedQueue<Value>;
  /** Loads shared data now instead of at the first call. Nodes hold replicas without this call. */
  join(): Promise<void>;
}

/** The methods that maps, counters, sets and queues have in common. */
export interface SharedCollection {
  /** Deletes everything, in steps of 2,000 entries. */
  clear(options?: SharedCallOptions): Promise<void>;
  /** True if entries may be missing, because all replicas were gone. Never true while shared data is strict. */
  isPartial(): Promise<boolean>;
}

/** Options of a call to a collection. */
type SharedCallOptions = Given<typeof callOptions>;

/** Options of a write. */
export interface SharedWriteOptions extends Given<typeof writeOptions> {}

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

/** Values by key. In a merge, the newest value of each key wins. */
export interface SharedMap<Value = unknown> extends SharedCollection {
  get(key: string, options?: SharedCallOptions): Promise<Value | undefined>;
  set(key: string, value: Value, options?: SharedWriteOptions): Promise<void>;
  /** Resolves with `false` if the key has a value already. */
  setIfAbsent(key: string, value: Value, options?: SharedWriteOptions): Promise<boolean>;
  /** Resolves with `false` if the key had no value. */
  delete(key: string, options?: SharedCallOptions): Promise<boolean>;
  size(options?: SharedCallOptions): Promise<number>;
  entries(options?: SharedCallOptions): Promise<Map<string, Value>>;
  /** Loads a local copy that follows the map, for reads without a remote call. */
  local(options?: SharedCallOptions): Promise<LocalMap<Value>>;
  /** Emits a `set` for each existing entry, and then each change. */
  readonly changes$: Observable<SharedMapChange<Value>>;
}

/** A copy of a map on this node. A change arrives shortly after it is confirmed, even if this node made it. */
export interface LocalMap<Value = unknown> extends Disposable {
  /** Returns the value of a key. All readers get the same object, so do not modify it. */
  get(key: string): Value | undefined;
  /** The time since the owner last responded. Normally at most about a second. */
  readonly ageMs: number;
  /** Stops following the map, as the end of a `using` block does. */
  close(): void;
}

/** An integer that starts at 0. In a merge, the changes of both sides count. */
export interface SharedCounter extends SharedCollection {
  /** Adds an integer, 1 by default. Resolves with the new value. */
  add(amount?: number, options?: SharedCallOptions): Promise<number>;
  get(options?: SharedCallOptions): Promise<number>;
  /** Emits the current value, and then each new one. Values in quick succession may be skipped. */
  readonly value$: Observable<number>;
}

/** A set of strings. After a merge, it has the members of both sides. */
export interface SharedSet extends SharedCollection {
  /** Resolves with `false` if it was already a member. Its time to live is replaced in that case too. */
  add(member: string, options?: SharedWriteOptions): Promise<boolean>;
  has(member: string, options?: SharedCallOptions): Promise<boolean>;
  delete(member: string, options?: SharedCallOptions): Promise<boolean>;
  size(options?: SharedCallOptions): Promise<number>;
  values(options?: SharedCallOptions): Promise<string[]>;
  /** Emits an `add` for each existing member, and then each change. */
  readonly changes$: Observable<SharedItemChange<string>>;
}

/** Options of `take`. */
export interface SharedTakeOptions extends Given<typeof takeOptions> {}

/** A first-in, first-out queue. After a merge, it has the items of both sides. */
export interface SharedQueue<Value = unknown> extends SharedCollection {
  push(value: Value, options?: SharedCallOptions): Promise<void>;
  /** Removes the oldest item and resolves with it, or with `undefined` if there is none. */
  take(options?: SharedTakeOptions): Promise<Value | undefined>;
  size(options?: SharedCallOptions): Promise<number>;
  /** Emits an `add` for each existing item, and then each change. */
  readonly changes$: Observable<SharedItemChange<Value>>;
}

/**
 * Small state that survives a restart: positions, sessions, settings, timers. It is held in memory, so reads are
 * synchronous. Every change goes to a log that all tables share, so one sync makes the changes of all tables durable.
 * Unless `stored` is called, a change may wait 40 ms to be batched with others.
 *
 * All values together must fit into memory. The log-based implementation holds up to 1 GiB of keys and values.
 */
export interface StateStore {
  /**
   * Optional. Identifies the latest corruption that was found while opening the store; `undefined` if there never was
   * any. After corruption, any key may be absent, have an older value, or reappear after its deletion.
   *
   * An incomplete last write counts as corruption too, although a power failure can leave one without losing synced
   * data. The id is positive, persists across restarts, and changes whenever new corruption is found. A user of the
   * store can save it to remember that it has already checked its keys.
   */
  readonly damageId?: number | undefined;
  /**
   * Optional. Describes the records that were definitely missing when the store was opened this time. An incomplete
   * last write alone does not count.
   */
  readonly loss?: string | undefined;
  /** Optional. The bytes of its keys and values, and the limit above which it refuses to grow. */
  readonly size?: { readonly bytes: number; readonly bytesMax: number };
  /**
   * The table of this name, the same object each time. Names are 1 to 200 bytes of UTF-8; a table without keys costs
   * nothing.
   */
  table(name: string): StateTable;
  /** Names of the tables that have keys. */
  tables(): Iterable<string>;
  /**
   * Applies changes to any tables, in order and atomically: after a crash, either all of them are present or none. They
   * are readable immediately.
   *
   * `limit` selects the checks:
   * - `checked`: the changes are rejected if they grow a store that has reached `size.bytesMax`.
   * - `exempt`: a full store accepts them. The caller MUST limit their size itself, such as by checking `size`.
   * - `reserve`: like `exempt`, and they are also accepted when the disk is nearly full.
   *
   * Throws, and changes nothing: `too-large` above 16 MiB in total, or if a full store would grow; `overloaded` while
   * too much is queued for the disk (see `ready`); `disk-full`; `disk-failed`.
   * @defaultValue 'checked'
   */
  write(changes: readonly StateChange[], limit?: 'checked' | 'exempt' | 'reserve'): void;
  /**
   * @internal Called when the disk is full. If it returns true, the store accepts the value anyway, because it will
   * free space.
   */
  usesReserve?: ((table: string, key: string) => boolean) | undefined;
  /**
   * Resolves when every change so far survives a power failure (`synced`), or the end of the process (`written`). All
   * callers in one event loop turn share a promise. Rejects with `disk-failed` or `disk-full`; the changes remain
   * readable, and are stored with the next successful write.
   * @defaultValue 'synced'
   */
  stored(durability?: 'written' | 'synced'): Promise<void>;
  /** Resolves when `write` has space again after `overloaded`, or immediately if it has space. */
  ready(): Promise<void>;
  /**
   * Optional. Writes all values again, and removes those that were replaced or deleted from the disk. Rejects like
   * `stored`.
   */
  rewrite?(): Promise<void>;
  /** Stores all changes. Afterwards every method throws `stopped`. */
  close(): Promise<void>;
}

/** Keys with their values, in no particular order. */
export interface StateTable {
  readonly name: string;
  readonly size: number;
  /** The value; its bytes MUST NOT be changed, and stay as they are after later changes. */
  get(key: string): Uint8Array | undefined;
  has(key: string): boolean;
  /** Iterates over the keys and values. Changes during the iteration MAY be visible. */
  entries(): Iterable<readonly [key: string, value: Uint8Array]>;
  /** Like `StateStore.write` with one change. The value is copied. Keys have at most 65,535 bytes of UTF-8. */
  put(key: string, value: Uint8Array): void;
  /** Deletes a key. If the key does not exist, nothing is written. */
  delete(key: string): void;
}

/** One change of a batch; without a value the key is deleted. */
export interface StateChange {
  readonly table: string;
  readonly key: string;
  readonly value?: Uint8Array;
}

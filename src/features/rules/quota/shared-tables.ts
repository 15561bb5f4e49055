import type { Clock } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { hashText } from '../../../base/hash.ts';

/** A map that may evict keys. */
export type SharedTable<Value> = Pick<BoundedMap<string, Value>, 'get' | 'has' | 'set' | 'delete'>;

/** The memory account to which the entries are charged. */
interface TableAccount {
  readonly bytesMax: number;
  bytes: number;
  overCount: number;
}

const entryBytes = 256;
const keyLengthMax = 64;
/** How long an id must be retained: a node retries the delivery of a report for this long. */
const idRetentionMs = 20_000;

/**
 * Creates the small lookup tables of one tenant's rules, such as the ids of recent events for deduplication, or the
 * time of the last output per key for `every`. All tables share one bounded map, which evicts its oldest key, so their
 * memory does not grow with the number of rules.
 */
export class SharedTables<Value> {
  readonly #account: TableAccount;
  readonly #fillMax: number;
  #entries = new BoundedMap<string, Value>(0);
  #entriesMax = 0;
  #bytes = 0;
  #tableCount = 0;
  /**
   * Ring buffer of the insertion times of the last keys. The position of a new key holds the time of the key that it
   * evicts.
   */
  readonly #addedMs: number[] = [];
  #addedCount = 0;

  /** The tables together use at most the fraction `fillMax` of the account. */
  constructor(account: TableAccount, fillMax: number) {
    this.#account = account;
    this.#fillMax = fillMax;
  }

  /**
   * Creates a table. Evicting a key that is still needed counts as an overflow in `account.overCount`. Pass `clock` for
   * a table of event ids: those are only ever removed by eviction, so an id counts as needed only for `idRetentionMs`.
   */
  create(clock?: Clock): SharedTable<Value> {
    this.#tableCount += 1;
    const table = this.#tableCount;
    // A long key is replaced by two hashes, so that each entry has a bounded size.
    const toKey = (key: string): string =>
      key.length <= keyLengthMax ? `${table}/${key}` : `${table}#${hashText(key)}#${hashText(key, table)}`;
    return {
      get: (key) => this.#entries.get(toKey(key)),
      has: (key) => this.#entries.has(toKey(key)),
      set: (key, value) => this.#set(toKey(key), value, clock),
      delete: (key) => this.#entries.delete(toKey(key)),
    };
  }

  #set(key: string, value: Value, clock: Clock | undefined): void {
    const account = this.#account;
    const max = Math.floor((account.bytesMax * this.#fillMax) / entryBytes);
    // The tenant's limit has changed, so move the entries into a map of the new size.
    if (max !== this.#entriesMax) {
      const before = this.#entries;
      [this.#entries, this.#entriesMax] = [new BoundedMap(max), max];
      for (const entry of before) this.#entries.set(...entry);
    }
    if (!this.#entries.has(key)) {
      const isOldestNeeded = clock === undefined || this.#replaceTime(clock.now()) < idRetentionMs;
      if (this.#entries.size >= max && isOldestNeeded) account.overCount += 1;
    }
    this.#entries.set(key, value);
    const bytes = this.#entries.size * entryBytes;
    account.bytes += bytes - this.#bytes;
    this.#bytes = bytes;
  }

  /** Records the insertion time of a new key, and returns the age of the key that a full map evicts for it. */
  #replaceTime(nowMs: number): number {
    const at = this.#addedCount % this.#entriesMax;
    const ageMs = nowMs - (this.#addedMs[at] ?? nowMs);
    this.#addedMs[at] = nowMs;
    this.#addedCount += 1;
    return ageMs;
  }
}

import type { Clock } from '../../../base/clock.js';
import { BoundedMap } from '../../../base/collections/bounded-map.js';
import { hashText } from '../../../base/hash.js';

/** A table that may forget keys. */
export type SharedTable<Value> = Pick<BoundedMap<string, Value>, 'get' | 'has' | 'set' | 'delete'>;

/** Where the entries are counted. */
interface TableAccount {
  readonly bytesMax: number;
  bytes: number;
  overCount: number;
}

const entryBytes = 256;
const keyLengthMax = 64;
/** A node repeats its attempt to hand over a report for this long. */
const neededMs = 20_000;

/** Tables of the rules of one tenant. They lie in one map, which forgets its oldest key. */
export class SharedTables<Value> {
  readonly #account: TableAccount;
  readonly #fillMax: number;
  #entries = new BoundedMap<string, Value>(0);
  #entriesMax = 0;
  #bytes = 0;
  #tableCount = 0;
  /** When the last keys were added, as a ring. So the place of a new key has the time of the one that it replaces. */
  readonly #addedMs: number[] = [];
  #addedCount = 0;

  /** They use at most `fillMax` of the account. */
  constructor(account: TableAccount, fillMax: number) {
    this.#account = account;
    this.#fillMax = fillMax;
  }

  /** With a clock it holds ids. No other way removes those, so only one that is forgotten within `neededMs` is an overflow. */
  create(clock?: Clock): SharedTable<Value> {
    this.#tableCount += 1;
    const table = this.#tableCount;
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
    if (max !== this.#entriesMax) {
      const before = this.#entries;
      [this.#entries, this.#entriesMax] = [new BoundedMap(max), max];
      for (const entry of before) this.#entries.set(...entry);
    }
    if (!this.#entries.has(key)) {
      const isOldestNeeded = clock === undefined || this.#replaceTime(clock.now()) < neededMs;
      if (this.#entries.size >= max && isOldestNeeded) account.overCount += 1;
    }
    this.#entries.set(key, value);
    const bytes = this.#entries.size * entryBytes;
    account.bytes += bytes - this.#bytes;
    this.#bytes = bytes;
  }

  /** Returns the age of the key that a full map forgets for the new one. */
  #replaceTime(nowMs: number): number {
    const at = this.#addedCount % this.#entriesMax;
    const ageMs = nowMs - (this.#addedMs[at] ?? nowMs);
    this.#addedMs[at] = nowMs;
    this.#addedCount += 1;
    return ageMs;
  }
}

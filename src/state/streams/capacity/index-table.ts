import { copyText, utf8Length } from '../../../base/text.ts';
import type { IndexKind, IndexCapacity, BudgetedIndex } from './index-capacity.ts';

/**
 * The stream that owns an index, and the heap budget that the index counts against. Without `capacity`, its bytes have
 * no limit.
 */
export interface IndexOwner {
  readonly stream: string;
  readonly capacity: IndexCapacity | undefined;
}

/** The behaviour that differs between the kinds of index. */
export interface TableRules<Value> {
  readonly kind: IndexKind;
  /** Maximum number of entries. Above it, the oldest entry is deleted, which is not reported as a shortage of heap. */
  readonly sizeMax?: number;
  /** Returns the heap bytes of a value. Not needed if the values are numbers. */
  readonly weigh?: (value: Value) => number;
  /** Called for an entry that is evicted to free memory. Returns true if the entry was still useful. */
  readonly onEvicted: (key: string, value: Value) => boolean;
}

/**
 * Heap bytes of one entry, including the string header of its key. A `Map` whose entries change has up to four slots
 * per entry.
 */
const entryBytes = 144;
/** Hard limit on the number of entries, because a larger `Map` can throw when it grows. */
const entriesMax = 8_000_000;
/** Bytes that a table evicts in one step when it exceeds its own limits. */
const evictionStepBytes = 1024 * 1024;

/**
 * The map behind an in-memory index of a stream, from a topic or a record id to sequences. Clients choose those keys,
 * so the table charges its heap usage to the node's `IndexCapacity`, and evicts entries in insertion order when memory
 * is short.
 *
 * An eviction loses no records. Depending on the index, a late duplicate is stored again, an append with `expect` has
 * to read the log, or readers get more records of a topic than `eventsPerTopic` allows. Keys MUST come from
 * `shortenKey`, which bounds their length.
 */
export class IndexTable<Value> implements BudgetedIndex {
  readonly stream: string;
  readonly kind: IndexKind;
  readonly #rules: TableRules<Value>;
  readonly #entries = new Map<string, Value>();
  #capacity: IndexCapacity | undefined;
  #bytes = 0;
  /** A limit of its own, set by `release`. Until then only the shared budget limits the table. */
  #bytesMax = Infinity;
  /**
   * Iterator at the oldest entry, for a table at `sizeMax`, where each insertion deletes one. Creating a new iterator
   * each time would have to skip all deleted entries again. An eviction drops it, because an idle iterator keeps the
   * map's old memory alive.
   */
  #oldest: Iterator<[string, Value], undefined> | undefined;

  constructor({ stream, capacity }: IndexOwner, rules: TableRules<Value>) {
    this.stream = stream;
    this.kind = rules.kind;
    this.#rules = rules;
    this.#capacity = capacity;
    capacity?.register(this);
  }

  get bytes(): number {
    return this.#bytes;
  }

  get(key: string): Value | undefined {
    return this.#entries.get(key);
  }

  values(): Iterable<Value> {
    return this.#entries.values();
  }

  /** Inserts an entry. The key MUST be new. */
  add(key: string, value: Value): void {
    // Copy the key, because a substring would keep the whole string that it was cut from in memory.
    this.#entries.set(copyText(key), value);
    let bytes = this.#weigh(key, value);
    if (this.#entries.size > (this.#rules.sizeMax ?? Infinity)) {
      const oldest = (this.#oldest ??= this.#entries.entries()).next().value;
      if (oldest !== undefined) bytes -= this.#delete(oldest[0], oldest[1]);
    }
    this.count(bytes);
  }

  /** Replaces a value. The key MUST exist, and the new value MUST have the same weight. */
  replace(key: string, value: Value): void {
    this.#entries.set(key, value);
  }

  /** Records that the entries have grown by `bytes`, or shrunk if it is negative. Growth may evict entries. */
  count(bytes: number): void {
    this.#bytes += bytes;
    this.#capacity?.addBytes(bytes);
    if (bytes > 0 && (this.#bytes > this.#bytesMax || this.#entries.size > entriesMax)) this.evict(evictionStepBytes);
  }

  evict(bytes: number): void {
    this.#oldest = undefined;
    let [freedBytes, usefulCount] = [0, 0];
    for (const [key, value] of this.#entries) {
      if (freedBytes >= bytes) break;
      freedBytes += this.#delete(key, value);
      if (this.#rules.onEvicted(key, value)) usefulCount += 1;
    }
    this.count(-freedBytes);
    if (usefulCount > 0) this.#capacity?.reportEvictions(this, usefulCount);
  }

  clear(): void {
    this.#entries.clear();
    this.#oldest = undefined;
    this.count(-this.#bytes);
  }

  /**
   * Removes the table from the shared budget when its stream closes. Readers that are still running can use the
   * entries, and a scan of the log that is still running can add at most `evictionStepBytes`.
   */
  release(): void {
    this.#capacity?.unregister(this);
    this.#capacity = undefined;
    this.#bytesMax = this.#bytes + evictionStepBytes;
  }

  #delete(key: string, value: Value): number {
    this.#entries.delete(key);
    return this.#weigh(key, value);
  }

  #weigh(key: string, value: Value): number {
    // An ASCII string takes one byte for each character. Assume two for any other.
    const keyBytes = utf8Length(key) === key.length ? key.length : 2 * key.length;
    return entryBytes + keyBytes + (this.#rules.weigh?.(value) ?? 0);
  }
}

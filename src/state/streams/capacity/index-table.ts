import { copyText, utf8Length } from '../../../base/text.js';
import type { IndexKind, IndexCapacity, CapacityUser } from './index-capacity.js';

/** Where the indexes of a stream count. Without an `IndexCapacity`, their bytes have no limit. */
export interface IndexPlace {
  readonly stream: string;
  readonly capacity: IndexCapacity | undefined;
}

/** What differs between the indexes. */
export interface TableRules<Value> {
  readonly kind: IndexKind;
  /** Above it, the oldest entry is deleted, which is no shortage. */
  readonly sizeMax?: number;
  /** The bytes of a value that is more than a number. */
  readonly weigh?: (value: Value) => number;
  /** An entry had no capacity. Returns true if it was still of use. */
  readonly onForgotten: (key: string, value: Value) => boolean;
}

/** An entry with the head of its key. A map whose entries change has up to four places for each. */
const entryBytes = 144;
/** A larger `Map` can throw when it grows. */
const entriesMax = 8_000_000;
const stepBytes = 1024 * 1024;

/** The entries of an index, which are forgotten in the order in which they came. Keys MUST come from `shortenKey`. */
export class IndexTable<Value> implements CapacityUser {
  readonly stream: string;
  readonly kind: IndexKind;
  readonly #rules: TableRules<Value>;
  readonly #entries = new Map<string, Value>();
  #capacity: IndexCapacity | undefined;
  #bytes = 0;
  #bytesMax = Infinity;
  /** Kept only while each new entry moves it. A new one would pass all deleted entries again, and a resting one holds old memory. */
  #oldest: Iterator<[string, Value], undefined> | undefined;

  constructor({ stream, capacity }: IndexPlace, rules: TableRules<Value>) {
    this.stream = stream;
    this.kind = rules.kind;
    this.#rules = rules;
    this.#capacity = capacity;
    capacity?.join(this);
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

  /** The key MUST be new. */
  add(key: string, value: Value): void {
    this.#entries.set(copyText(key), value);
    let bytes = this.#weigh(key, value);
    if (this.#entries.size > (this.#rules.sizeMax ?? Infinity)) {
      const oldest = (this.#oldest ??= this.#entries.entries()).next().value;
      if (oldest !== undefined) bytes -= this.#delete(oldest[0], oldest[1]);
    }
    this.count(bytes);
  }

  /** The key MUST be known, and the value MUST weigh the same. */
  replace(key: string, value: Value): void {
    this.#entries.set(key, value);
  }

  /** A value has changed its weight by these bytes. */
  count(bytes: number): void {
    this.#bytes += bytes;
    this.#capacity?.count(bytes);
    if (bytes > 0 && (this.#bytes > this.#bytesMax || this.#entries.size > entriesMax)) this.forget(stepBytes);
  }

  forget(bytes: number): void {
    this.#oldest = undefined;
    let [freed, missed] = [0, 0];
    for (const [key, value] of this.#entries) {
      if (freed >= bytes) break;
      freed += this.#delete(key, value);
      if (this.#rules.onForgotten(key, value)) missed += 1;
    }
    this.count(-freed);
    if (missed > 0) this.#capacity?.report(this, missed);
  }

  clear(): void {
    this.#entries.clear();
    this.#oldest = undefined;
    this.count(-this.#bytes);
  }

  /** Gives the capacity back. The last readers still get answers, and a scan that still runs adds little. */
  release(): void {
    this.#capacity?.leave(this);
    this.#capacity = undefined;
    this.#bytesMax = this.#bytes + stepBytes;
  }

  #delete(key: string, value: Value): number {
    this.#entries.delete(key);
    return this.#weigh(key, value);
  }

  #weigh(key: string, value: Value): number {
    const keyBytes = utf8Length(key) === key.length ? key.length : 2 * key.length;
    return entryBytes + keyBytes + (this.#rules.weigh?.(value) ?? 0);
  }
}

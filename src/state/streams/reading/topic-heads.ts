import type { Log } from '../../../io/storage/log.js';
import { BloomFilter } from '../capacity/bloom-filter.js';
import { type IndexOwner, IndexTable } from '../capacity/index-table.js';
import { shortenKey } from '../../../io/nodejs/shorten-key.js';
import { type IndexedRecord, readStored, type StreamIndex } from '../stream-index.js';

/**
 * Size of the Bloom filter, as a fraction of the index's size at its first eviction. The filter then has one false
 * positive in 1,000 after about ten times the index's entries have been evicted.
 */
const filterShare = 1 / 6;

/**
 * An in-memory index of the newest sequence of each topic. An append with `expect` needs it, because it must fail if
 * its topic has a record after the expected sequence. A topic that was evicted from the heap is looked up in the log,
 * so every result is exact.
 */
export class TopicHeads implements StreamIndex {
  /** Resolves when the initial scan of the log has filled the index. */
  readonly ready: Promise<void>;
  readonly #log: Log;
  readonly #sequences: IndexTable<number>;
  /** Bloom filter of the evicted topics, so that a new topic needs no look-up. */
  #evicted: BloomFilter | undefined;
  /** The highest sequence among the evicted entries. A larger `expect` needs no look-up. */
  #newestEvicted = 0;
  /** The topics that the next look-up will search for, each with the initial result 0. */
  #requested: Map<string, number> | undefined;
  /** The results of the last look-up. They stay until the next one. */
  #found: Map<string, number> | undefined;

  constructor(log: Log, owner: IndexOwner) {
    this.#log = log;
    this.#sequences = new IndexTable(owner, {
      kind: 'expect',
      onEvicted: (key, sequence) => this.#onEvicted(key, sequence),
    });
    this.ready = readStored(log, () => log.first, this);
  }

  /**
   * Returns true if `get` cannot determine whether the topic has a record after `expect`. The next `lookUp` then
   * includes the topic.
   */
  requestLookUp(topic: string, expect: number): boolean {
    if (this.#newestEvicted <= expect || this.#newestEvicted < this.#log.first) return false;
    const key = shortenKey(topic);
    if (this.#find(key) !== undefined || this.#evicted?.mayHave(key) !== true) return false;
    (this.#requested ??= new Map()).set(key, 0);
    return true;
  }

  /** Scans the log once for all topics that `requestLookUp` has queued. `get` MUST wait for the scan. */
  lookUp(): Promise<void> {
    this.#found = this.#requested;
    this.#requested = undefined;
    const add = ({ topic, sequence }: IndexedRecord): void => this.#updateLookUpResult(shortenKey(topic), sequence);
    return readStored(this.#log, () => this.#log.first, { add });
  }

  /** Returns the newest sequence of a topic, or 0 if it has no record. */
  get(topic: string): number {
    return this.#find(shortenKey(topic)) ?? 0;
  }

  add({ topic, sequence }: IndexedRecord): void {
    const key = shortenKey(topic);
    this.#updateLookUpResult(key, sequence);
    const indexed = this.#sequences.get(key);
    if (indexed !== undefined) return this.#sequences.replace(key, Math.max(indexed, sequence));
    // During the initial scan, a newer record of this topic may already have been appended and evicted.
    if (sequence < this.#newestEvicted && this.#evicted?.mayHave(key) === true) return;
    this.#sequences.add(key, sequence);
  }

  release(): void {
    this.#sequences.release();
  }

  #find(key: string): number | undefined {
    return this.#sequences.get(key) ?? this.#found?.get(key);
  }

  #updateLookUpResult(key: string, sequence: number): void {
    if ((this.#found?.get(key) ?? sequence) < sequence) this.#found?.set(key, sequence);
  }

  /**
   * Returns true if the entry was still useful. Starts a new filter once retention has deleted all that the old one
   * covers.
   */
  #onEvicted(key: string, sequence: number): boolean {
    if (sequence < this.#log.first) return false;
    if (this.#evicted === undefined || this.#newestEvicted < this.#log.first) {
      this.#evicted = new BloomFilter(this.#sequences.bytes * filterShare);
    }
    this.#evicted.add(key);
    this.#newestEvicted = Math.max(this.#newestEvicted, sequence);
    return true;
  }
}

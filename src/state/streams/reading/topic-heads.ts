import type { Log } from '../../../io/storage/log.ts';
import { BloomFilter } from '../capacity/bloom-filter.ts';
import { type IndexOwner, IndexTable } from '../capacity/index-table.ts';
import { shortenKey } from '../../../io/nodejs/shorten-key.ts';
import { type IndexedRecord, readStored, type StreamIndex } from '../stream-index.ts';

/**
 * Size of the Bloom filter of evicted topics, as a fraction of the bytes that the index takes at its first eviction.
 * With this size, the filter has one false positive in 1,000 once it holds about ten times as many topics as the index.
 */
const filterShare = 1 / 6;

/**
 * An in-memory index of the newest sequence of each topic in a stream. An append with the option `expect` needs it,
 * because that append must fail if its topic has a record after the expected sequence.
 *
 * The index evicts topics when the heap is short. To keep the check exact, the caller first calls `requestLookUp`. If
 * that returns true, the caller awaits `lookUp`, which finds the evicted topic by scanning the log. Only then does it
 * call `get`.
 */
export class TopicHeads implements StreamIndex {
  /** Resolves when the initial scan of the log has filled the index. */
  readonly ready: Promise<void>;
  readonly #log: Log;
  readonly #sequences: IndexTable<number>;
  /** Bloom filter of the evicted topics, so that a new topic needs no look-up. */
  #evictedTopics: BloomFilter | undefined;
  /**
   * The highest sequence of any evicted topic. If `expect` is at least this, no evicted topic can have a record after
   * it, so no look-up is needed.
   */
  #newestEvicted = 0;
  /** The topics that the next look-up will search for, each with the initial result 0. */
  #nextLookUpTopics: Map<string, number> | undefined;
  /** The results of the last look-up. They stay until the next one. */
  #lookUpResults: Map<string, number> | undefined;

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
    if (this.#find(key) !== undefined || this.#evictedTopics?.mayHave(key) !== true) return false;
    (this.#nextLookUpTopics ??= new Map()).set(key, 0);
    return true;
  }

  /** Scans the log once for all topics that `requestLookUp` has queued. `get` MUST wait for the scan. */
  lookUp(): Promise<void> {
    this.#lookUpResults = this.#nextLookUpTopics;
    this.#nextLookUpTopics = undefined;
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
    if (indexed !== undefined) {
      this.#sequences.replace(key, Math.max(indexed, sequence));
      return;
    }
    // During the initial scan, a newer record of this topic may already have been appended and evicted. Indexing the
    // older record would make it look like the newest one, so leave the topic to a look-up.
    if (sequence < this.#newestEvicted && this.#evictedTopics?.mayHave(key) === true) return;
    this.#sequences.add(key, sequence);
  }

  release(): void {
    this.#sequences.release();
  }

  #find(key: string): number | undefined {
    return this.#sequences.get(key) ?? this.#lookUpResults?.get(key);
  }

  #updateLookUpResult(key: string, sequence: number): void {
    if ((this.#lookUpResults?.get(key) ?? sequence) < sequence) this.#lookUpResults?.set(key, sequence);
  }

  /**
   * Adds an evicted topic to the Bloom filter, and returns true. Returns false if nothing was lost, because retention
   * has already deleted the topic's records. A Bloom filter cannot forget, so it is replaced once retention has deleted
   * the records of all topics in it.
   */
  #onEvicted(key: string, sequence: number): boolean {
    if (sequence < this.#log.first) return false;
    if (this.#evictedTopics === undefined || this.#newestEvicted < this.#log.first) {
      this.#evictedTopics = new BloomFilter(this.#sequences.bytes * filterShare);
    }
    this.#evictedTopics.add(key);
    this.#newestEvicted = Math.max(this.#newestEvicted, sequence);
    return true;
  }
}

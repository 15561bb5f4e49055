import type { Log } from '../../../io/storage/log.ts';
import { type IndexOwner, IndexTable } from '../capacity/index-table.ts';
import { shortenKey } from '../../../io/nodejs/shorten-key.ts';
import { type IndexedRecord, readStored } from '../stream-index.ts';

/** A summary of the records that a stream with `eventsPerTopic` retains. */
export interface RetainedRecords {
  /** The oldest retained sequence. All records before it can be deleted. */
  readonly oldest: number;
  readonly count: number;
}

/**
 * Estimates the heap bytes of an array of sequences. A growing array reserves 16 more slots, plus half of its length.
 */
function estimateListBytes(length: number): number {
  return length === 1 ? 56 : 184 + 12 * length;
}

/**
 * An in-memory index of the newest `max` records of each topic, for a stream with `retention.eventsPerTopic`. Readers
 * use it to skip superseded records, and `TopicCleaner` to delete them. If a topic is evicted to free heap, all its
 * records count as retained until it has enough new ones.
 */
export class NewestPerTopic {
  readonly #log: Log;
  readonly #max: number;
  /** The sequences of each topic's retained records, oldest first. */
  readonly #retained: IndexTable<number[]>;
  /** The oldest retained sequence of any evicted topic. */
  #oldestEvicted = Infinity;
  /** Number of calls of `invalidate`. A change makes a running scan start again. */
  #invalidations = 0;
  /** False until the log has been scanned. Until then, all records count as retained. */
  #isComplete = false;
  #loading: Promise<void> | undefined;

  constructor(log: Log, max: number, owner: IndexOwner) {
    this.#log = log;
    this.#max = max;
    this.#retained = new IndexTable(owner, {
      kind: 'topics',
      weigh: (retained) => estimateListBytes(retained.length),
      onEvicted: (_key, retained) => {
        // The result says whether the evicted entry was still useful. It was not if retention has deleted its records.
        if ((retained.at(-1) ?? 0) < log.first) return false;
        this.#oldestEvicted = Math.min(this.#oldestEvicted, retained[0] ?? 0);
        return true;
      },
    });
  }

  /** Scans the log, unless the index is already complete. */
  load(): Promise<void> {
    if (this.#isComplete) return Promise.resolve();
    this.#loading ??= this.#load().finally(() => {
      this.#loading = undefined;
    });
    return this.#loading;
  }

  /** Invalidates the index, because it includes records that the log failed to store. The log must be scanned again. */
  invalidate(): void {
    this.#retained.clear();
    this.#oldestEvicted = Infinity;
    this.#invalidations += 1;
    this.#isComplete = false;
  }

  add({ topic, sequence }: IndexedRecord): void {
    const key = shortenKey(topic);
    const retained = this.#retained.get(key);
    if (retained === undefined) {
      this.#retained.add(key, [sequence]);
      return;
    }
    const last = retained.at(-1) ?? 0;
    if (this.#max === 1) {
      retained[0] = Math.max(last, sequence);
      return;
    }
    // Records that were appended while the log was read may be here already.
    if (sequence <= last && retained.includes(sequence)) return;
    retained.push(sequence);
    if (sequence < last) retained.sort((left, right) => left - right);
    if (retained.length > this.#max) retained.shift();
    // The list has grown, so charge the difference to the heap budget.
    else this.#retained.count(estimateListBytes(retained.length) - estimateListBytes(retained.length - 1));
  }

  isRetained(topic: string, sequence: number): boolean {
    const retained = this.#isComplete ? this.#retained.get(shortenKey(topic)) : undefined;
    return retained === undefined || retained.length < this.#max || sequence >= (retained[0] ?? 0);
  }

  /** Gives the index's share of the heap budget back. */
  release(): void {
    this.#retained.release();
  }

  summary(): RetainedRecords {
    let oldest = Math.min(this.#log.next, this.#oldestEvicted);
    let count = 0;
    for (const retained of this.#retained.values()) {
      oldest = Math.min(oldest, retained[0] ?? oldest);
      count += retained.length;
    }
    return { oldest, count };
  }

  async #load(): Promise<void> {
    let scannedInvalidations: number | undefined;
    // Restart the scan if the index was invalidated meanwhile.
    while (scannedInvalidations !== this.#invalidations) {
      scannedInvalidations = this.#invalidations;
      await readStored(this.#log, () => this.#log.first, this);
    }
    this.#isComplete = true;
  }
}

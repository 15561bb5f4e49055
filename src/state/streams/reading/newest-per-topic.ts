import type { Log } from '../../../io/storage/log.js';
import { type IndexPlace, IndexTable } from '../capacity/index-table.js';
import { shortenKey } from '../../../io/nodejs/shorten-key.js';
import { type IndexedRecord, readStored } from '../stream-index.js';

/** A summary of the records that a stream with `eventsPerTopic` retains. */
export interface KeptRecords {
  /** The oldest retained sequence. All records before it can be deleted. */
  readonly oldest: number;
  readonly count: number;
}

/**
 * Estimates the heap bytes of an array of sequences. A growing array reserves 16 more slots, plus half of its length.
 */
function weighList(length: number): number {
  return length === 1 ? 56 : 184 + 12 * length;
}

/**
 * An index of the newest records of each topic, for streams that retain only those. If a topic is evicted to free heap,
 * all its records count as retained until it has enough new ones.
 */
export class NewestPerTopic {
  readonly #log: Log;
  readonly #max: number;
  /** The sequences of each topic's retained records, oldest first. */
  readonly #kept: IndexTable<number[]>;
  /** The oldest retained sequence of any evicted topic. */
  #oldestForgotten = Infinity;
  /** Number of calls of `invalidate`. A change makes a running scan start again. */
  #doubts = 0;
  /** False until the log has been scanned. Until then, all records count as retained. */
  #isComplete = false;
  #loading: Promise<void> | undefined;

  constructor(log: Log, max: number, place: IndexPlace) {
    this.#log = log;
    this.#max = max;
    this.#kept = new IndexTable(place, {
      kind: 'topics',
      weigh: (kept) => weighList(kept.length),
      onEvicted: (_key, kept) => {
        if ((kept.at(-1) ?? 0) < log.first) return false;
        this.#oldestForgotten = Math.min(this.#oldestForgotten, kept[0] ?? 0);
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
    this.#kept.clear();
    this.#oldestForgotten = Infinity;
    this.#doubts += 1;
    this.#isComplete = false;
  }

  add({ topic, sequence }: IndexedRecord): void {
    const key = shortenKey(topic);
    const kept = this.#kept.get(key);
    if (kept === undefined) {
      this.#kept.add(key, [sequence]);
      return;
    }
    const last = kept.at(-1) ?? 0;
    if (this.#max === 1) {
      kept[0] = Math.max(last, sequence);
      return;
    }
    // Records that were appended while the log was read may be here already.
    if (sequence <= last && kept.includes(sequence)) return;
    kept.push(sequence);
    if (sequence < last) kept.sort((left, right) => left - right);
    if (kept.length > this.#max) kept.shift();
    else this.#kept.count(weighList(kept.length) - weighList(kept.length - 1));
  }

  isRetained(topic: string, sequence: number): boolean {
    const kept = this.#isComplete ? this.#kept.get(shortenKey(topic)) : undefined;
    return kept === undefined || kept.length < this.#max || sequence >= (kept[0] ?? 0);
  }

  /** Returns the index's share of the heap. */
  release(): void {
    this.#kept.release();
  }

  summary(): KeptRecords {
    let oldest = Math.min(this.#log.next, this.#oldestForgotten);
    let count = 0;
    for (const kept of this.#kept.values()) {
      oldest = Math.min(oldest, kept[0] ?? oldest);
      count += kept.length;
    }
    return { oldest, count };
  }

  async #load(): Promise<void> {
    let read: number | undefined;
    // Restart the scan if the index was invalidated meanwhile.
    while (read !== this.#doubts) {
      read = this.#doubts;
      await readStored(this.#log, () => this.#log.first, this);
    }
    this.#isComplete = true;
  }
}

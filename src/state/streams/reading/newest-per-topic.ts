import type { Log } from '../../../io/storage/log.js';
import { type IndexPlace, IndexTable } from '../capacity/index-table.js';
import { shortenKey } from '../../../io/nodejs/shorten-key.js';
import { type IndexedRecord, readStored } from '../stream-index.js';

/** What a stream keeps that has only the newest records of each topic. */
export interface KeptRecords {
  /** Everything before it can be deleted. */
  readonly oldest: number;
  readonly count: number;
}

/** A list that grows gets space for 16 more numbers, and for half of its length. */
function weighList(length: number): number {
  return length === 1 ? 56 : 184 + 12 * length;
}

/**
 * The newest records of each topic, for streams that keep only those. If the heap has no space for a topic, all its records count as kept until
 * it has got enough new ones.
 */
export class NewestPerTopic {
  readonly #log: Log;
  readonly #max: number;
  /** Sequences of the kept records, the oldest first. */
  readonly #kept: IndexTable<number[]>;
  #oldestForgotten = Infinity;
  #doubts = 0;
  /** False until the log was read. All records count as kept until then. */
  #isComplete = false;
  #loading: Promise<void> | undefined;

  constructor(log: Log, max: number, place: IndexPlace) {
    this.#log = log;
    this.#max = max;
    this.#kept = new IndexTable(place, {
      kind: 'topics',
      weigh: (kept) => weighList(kept.length),
      onForgotten: (_key, kept) => {
        if ((kept.at(-1) ?? 0) < log.first) return false;
        this.#oldestForgotten = Math.min(this.#oldestForgotten, kept[0] ?? 0);
        return true;
      },
    });
  }

  /** Reads the log, unless that was done. */
  load(): Promise<void> {
    if (this.#isComplete) return Promise.resolve();
    this.#loading ??= this.#load().finally(() => {
      this.#loading = undefined;
    });
    return this.#loading;
  }

  /** Records were counted that the log could not store. The log must be read again. */
  doubt(): void {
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

  isKept(topic: string, sequence: number): boolean {
    const kept = this.#isComplete ? this.#kept.get(shortenKey(topic)) : undefined;
    return kept === undefined || kept.length < this.#max || sequence >= (kept[0] ?? 0);
  }

  /** Gives its space in the heap back. */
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
    // A fault while the log is read makes it begin again.
    while (read !== this.#doubts) {
      read = this.#doubts;
      await readStored(this.#log, () => this.#log.first, this);
    }
    this.#isComplete = true;
  }
}

import type { Log } from '../../../io/storage/log.js';
import { type IndexedRecord, readStored } from '../stream-index.js';

/** What a stream keeps that has only the newest records of each topic. */
export interface KeptRecords {
  /** Everything before it can be deleted. */
  readonly oldest: number;
  readonly count: number;
}

/** The newest records of each topic, for streams that keep only those. */
export class NewestPerTopic {
  readonly #log: Log;
  readonly #max: number;
  /** Sequences of the kept records, the oldest first. */
  #kept = new Map<string, number[]>();
  /** False until the log was read. All records count as kept until then. */
  #isComplete = false;
  #loading: Promise<void> | undefined;

  constructor(log: Log, max: number) {
    this.#log = log;
    this.#max = max;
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
    this.#kept = new Map();
    this.#isComplete = false;
  }

  add({ topic, sequence }: IndexedRecord): void {
    const kept = this.#kept.get(topic);
    if (kept === undefined) {
      this.#kept.set(topic, [sequence]);
      return;
    }
    const last = kept.at(-1) ?? 0;
    // Records that were appended while the log was read may be here already.
    if (sequence <= last && kept.includes(sequence)) return;
    kept.push(sequence);
    if (sequence < last) kept.sort((left, right) => left - right);
    if (kept.length > this.#max) kept.shift();
  }

  isKept(topic: string, sequence: number): boolean {
    return !this.#isComplete || sequence >= (this.#kept.get(topic)?.[0] ?? 0);
  }

  summary(): KeptRecords {
    let oldest = this.#log.next;
    let count = 0;
    for (const kept of this.#kept.values()) {
      oldest = Math.min(oldest, kept[0] ?? oldest);
      count += kept.length;
    }
    return { oldest, count };
  }

  async #load(): Promise<void> {
    let read: ReadonlyMap<string, number[]> | undefined;
    // A fault while the log is read makes it begin again.
    while (read !== this.#kept) {
      read = this.#kept;
      await readStored(this.#log, () => this.#log.first, this);
    }
    this.#isComplete = true;
  }
}

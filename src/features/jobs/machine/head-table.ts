/**
 * Compact in-memory storage for the queue of a job, which can have millions of runs (pieces of work). Only the head of
 * each run, its small scheduling metadata, is kept here. `JobQueue` builds its indexes on this table.
 */
import { must } from '../../../base/assert.ts';
import { hashText } from '../../../base/hash.ts';
import { sliceToText, textInto, utf8Length } from '../../../base/text.ts';
import type { JobListState } from '../job-states.ts';

/** The worker that holds a run. */
export interface Claim {
  readonly node: string;
  readonly worker: string;
  /**
   * The number of the *fence*, an ephemeral registry key that exists while the claim lasts, so that the handler can
   * make its writes conditional on it (`run.condition`). Undefined for a claim that was made in the registry, whose own
   * key has that function.
   */
  readonly fence?: number | undefined;
  /** When the claim was made. A claim that is read from the registry has this time in the run's record instead. */
  readonly atMs?: number;
}

/**
 * The metadata of a run, which is all that the scheduling rules need. The input and the result are only in the run's
 * record, which may stay on disk.
 */
export interface RunHead {
  /** The id of the run, escaped for use in a registry path. */
  readonly key: string;
  readonly state: JobListState;
  /** Increases with each change except progress. For a claimed run, it is the fencing token. */
  readonly version: number;
  /** The position of the run in start order. */
  readonly order: number;
  readonly priority: number;
  /** When a delayed run is due, or when a run has ended. */
  readonly atMs: number | undefined;
  readonly attempt: number;
  /**
   * The number of attempts whose node disappeared before it stored an outcome. A running attempt already counts as one.
   */
  readonly losses: number;
  readonly claim: Claim | undefined;
  /** The approximate stored size of the run, which counts towards the limits of its job. */
  readonly size: number;
  /** The serialized record, or the sequence of the stream entry that contains it. */
  body: string | number;
}

/**
 * The layout of a cell, which is the memory of one head, as indexes into its typed arrays: four floats, eight integers,
 * and then the key. The integer indexes start at 8, because the floats take the first 32 bytes.
 */
const floats = { version: 0, order: 1, atMs: 2, body: 3 } as const;
const ints = { priority: 8, attempt: 9, losses: 10, size: 11, state: 12, keyBytes: 13, hash: 14, next: 15 } as const;
/** Byte offset of the key in a cell. */
const keyStart = 64;
/** A page has `2 ** pageBits` words of eight bytes. */
const pageBits = 13;
const wordMask = (1 << pageBits) - 1;
const states: readonly JobListState[] = ['delayed', 'waiting', 'running', 'done', 'failed', 'cancelled'];

interface Page {
  readonly floats: Float64Array;
  readonly ints: Int32Array;
  readonly bytes: Uint8Array;
}

/**
 * A hash table of run heads in typed arrays. It stays outside the heap, because V8 lets the heap grow to four times its
 * live objects.
 *
 * A head is addressed by its *cell*, the index of its first word, and 0 means none. A cell never moves or crosses a
 * page. `ints.next` chains the cells of a bucket, and also those of a free list. A freed cell is reused for the next
 * key that needs the same number of words.
 */
export class HeadTable {
  readonly #pages: Page[] = [];
  /** The heads with a claim or a string body, by cell. A cell cannot hold those fields. */
  readonly #headsOnHeap = new Map<number, RunHead>();
  /** The first cell of each free list, by the size of its cells in words. */
  readonly #free = new Map<number, number>();
  /** The first cell of each hash chain. */
  #buckets = new Int32Array(16);
  #count = 0;
  /** The first word that has never been allocated. */
  #end = 1;

  /** Returns the cell of a key, or 0 if it is not in the table. */
  find(key: string): number {
    const hash = hashText(key) >>> 1;
    let cell = this.#buckets[hash % this.#buckets.length] ?? 0;
    while (cell > 0 && (this.#int(cell, ints.hash) !== hash || this.key(cell) !== key)) {
      cell = this.#int(cell, ints.next);
    }
    return cell;
  }

  /** Allocates the cell for a key that is not in the table yet. */
  add(key: string): number {
    if ((this.#count += 1) > this.#buckets.length) this.#grow();
    const keyBytes = utf8Length(key);
    const cell = this.#allocate(countWords(keyBytes));
    textInto(key, this.#page(cell).bytes.subarray((cell & wordMask) * 8 + keyStart));
    this.#setInt(cell, ints.keyBytes, keyBytes);
    this.#setInt(cell, ints.hash, hashText(key) >>> 1);
    this.#link(cell);
    return cell;
  }

  delete(cell: number): void {
    const bucket = this.#int(cell, ints.hash) % this.#buckets.length;
    let previous = this.#buckets[bucket] ?? 0;
    if (previous === cell) this.#buckets[bucket] = this.#int(cell, ints.next);
    else {
      while (this.#int(previous, ints.next) !== cell) previous = this.#int(previous, ints.next);
      this.#setInt(previous, ints.next, this.#int(cell, ints.next));
    }
    const words = countWords(this.#int(cell, ints.keyBytes));
    this.#setInt(cell, ints.next, this.#free.get(words) ?? 0);
    this.#free.set(words, cell);
    this.#headsOnHeap.delete(cell);
    this.#count -= 1;
  }

  write(cell: number, head: RunHead): void {
    const { version, order, atMs = NaN, body } = head;
    this.#setFloat(cell, floats.version, version);
    this.#setFloat(cell, floats.order, order);
    // `NaN` stands for a missing `atMs`.
    this.#setFloat(cell, floats.atMs, atMs);
    this.#setFloat(cell, floats.body, typeof body === 'string' ? 0 : body);
    this.#setInt(cell, ints.priority, head.priority);
    this.#setInt(cell, ints.attempt, head.attempt);
    this.#setInt(cell, ints.losses, head.losses);
    this.#setInt(cell, ints.size, head.size);
    this.#setInt(cell, ints.state, states.indexOf(head.state));
    if (head.claim !== undefined || typeof body === 'string') this.#headsOnHeap.set(cell, head);
    else this.#headsOnHeap.delete(cell);
  }

  /**
   * Reads a head. One with a claim or a string body is the same object that was written, and any other is a new object.
   */
  read(cell: number): RunHead {
    return (
      this.#headsOnHeap.get(cell) ?? {
        key: this.key(cell),
        state: must(states[this.#int(cell, ints.state)], 'a state'),
        version: this.#float(cell, floats.version),
        order: this.order(cell),
        priority: this.priority(cell),
        atMs: Number.isNaN(this.atMs(cell)) ? undefined : this.atMs(cell),
        attempt: this.#int(cell, ints.attempt),
        losses: this.#int(cell, ints.losses),
        claim: undefined,
        size: this.#int(cell, ints.size),
        body: this.#float(cell, floats.body),
      }
    );
  }

  key(cell: number): string {
    const start = (cell & wordMask) * 8 + keyStart;
    return (
      this.#headsOnHeap.get(cell)?.key ??
      sliceToText(this.#page(cell).bytes, start, start + this.#int(cell, ints.keyBytes))
    );
  }

  order(cell: number): number {
    return this.#float(cell, floats.order);
  }

  priority(cell: number): number {
    return this.#int(cell, ints.priority);
  }

  atMs(cell: number): number {
    return this.#float(cell, floats.atMs);
  }

  #allocate(words: number): number {
    const free = this.#free.get(words) ?? 0;
    if (free > 0) {
      this.#free.set(words, this.#int(free, ints.next));
      return free;
    }
    const limit = this.#pages.length << pageBits;
    if (this.#end + words > limit) {
      const buffer = new ArrayBuffer(8 << pageBits);
      this.#pages.push({
        floats: new Float64Array(buffer),
        ints: new Int32Array(buffer),
        bytes: new Uint8Array(buffer),
      });
      this.#end = Math.max(1, limit);
    }
    this.#end += words;
    return this.#end - words;
  }

  #grow(): void {
    const oldBuckets = this.#buckets;
    this.#buckets = new Int32Array(4 * oldBuckets.length);
    for (let cell of oldBuckets) {
      while (cell > 0) {
        const next = this.#int(cell, ints.next);
        this.#link(cell);
        cell = next;
      }
    }
  }

  #link(cell: number): void {
    const bucket = this.#int(cell, ints.hash) % this.#buckets.length;
    this.#setInt(cell, ints.next, this.#buckets[bucket] ?? 0);
    this.#buckets[bucket] = cell;
  }

  #page(cell: number): Page {
    return must(this.#pages[cell >>> pageBits], 'the page of a cell');
  }

  #float(cell: number, field: number): number {
    return this.#page(cell).floats[(cell & wordMask) + field] ?? 0;
  }

  #setFloat(cell: number, field: number, value: number): void {
    this.#page(cell).floats[(cell & wordMask) + field] = value;
  }

  #int(cell: number, field: number): number {
    return this.#page(cell).ints[2 * (cell & wordMask) + field] ?? 0;
  }

  #setInt(cell: number, field: number, value: number): void {
    this.#page(cell).ints[2 * (cell & wordMask) + field] = value;
  }
}

function countWords(keyBytes: number): number {
  return Math.ceil((keyStart + keyBytes) / 8);
}

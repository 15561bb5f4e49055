import { must } from '../../../base/assert.js';
import { hashText } from '../../../base/hash.js';
import { sliceToText, textInto, utf8Length } from '../../../base/text.js';
import type { JobListState } from '../job-states.js';

/** Who works on a run. */
export interface Claim {
  readonly node: string;
  readonly worker: string;
  /** The number of the key that backs `run.condition`. A claim that was made in the registry is such a key itself. */
  readonly fence?: number | undefined;
}

/** All that the rules need to know of a run. The input and the result are only in its record, which may stay on the disk. */
export interface RunHead {
  readonly key: string;
  readonly state: JobListState;
  /** Rises with each change but progress. With a claim, it is the fencing token. */
  readonly version: number;
  /** Rises with each start. */
  readonly order: number;
  readonly priority: number;
  /** When a delayed run is due, or when a run has ended. */
  readonly atMs: number | undefined;
  readonly attempt: number;
  /** See `countLosses`. */
  readonly losses: number;
  readonly claim: Claim | undefined;
  readonly size: number;
  /** The record as text, or the sequence under which the stream has it. */
  body: string | number;
}

/** Where the fields lie in a cell: four floats, eight integers, and then the key. */
const floats = { version: 0, order: 1, atMs: 2, body: 3 } as const;
const ints = { priority: 8, attempt: 9, losses: 10, size: 11, state: 12, keyBytes: 13, hash: 14, next: 15 } as const;
const keyStart = 64;
/** A page has 2 to this power of words, and a word has eight bytes. */
const pageBits = 13;
const wordMask = (1 << pageBits) - 1;
const states: readonly JobListState[] = ['delayed', 'waiting', 'running', 'done', 'failed', 'cancelled'];

interface Page {
  readonly floats: Float64Array;
  readonly ints: Int32Array;
  readonly bytes: Uint8Array;
}

/**
 * A hash table of heads outside the heap, because V8 lets a heap grow to four times its live objects. A *cell* is the number of the
 * first word of a head, and 0 is none. A freed cell serves the next key of its size.
 */
export class HeadTable {
  readonly #pages: Page[] = [];
  /** The heads with a claim or a text, which no cell can hold. */
  readonly #whole = new Map<number, RunHead>();
  /** The first free cell for each number of words. */
  readonly #free = new Map<number, number>();
  #buckets = new Int32Array(16);
  #count = 0;
  #end = 1;

  find(key: string): number {
    const hash = hashText(key) >>> 1;
    let cell = this.#buckets[hash % this.#buckets.length] ?? 0;
    while (cell > 0 && (this.#int(cell, ints.hash) !== hash || this.key(cell) !== key)) {
      cell = this.#int(cell, ints.next);
    }
    return cell;
  }

  /** Makes the cell for a new key. */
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
    let before = this.#buckets[bucket] ?? 0;
    if (before === cell) this.#buckets[bucket] = this.#int(cell, ints.next);
    else {
      while (this.#int(before, ints.next) !== cell) before = this.#int(before, ints.next);
      this.#setInt(before, ints.next, this.#int(cell, ints.next));
    }
    const words = countWords(this.#int(cell, ints.keyBytes));
    this.#setInt(cell, ints.next, this.#free.get(words) ?? 0);
    this.#free.set(words, cell);
    this.#whole.delete(cell);
    this.#count -= 1;
  }

  write(cell: number, head: RunHead): void {
    const { version, order, atMs = NaN, body } = head;
    const page = this.#page(cell);
    const at = cell & wordMask;
    page.floats.set([version, order, atMs, typeof body === 'string' ? 0 : body], at);
    page.ints.set(
      [head.priority, head.attempt, head.losses, head.size, states.indexOf(head.state)],
      2 * at + ints.priority,
    );
    if (head.claim !== undefined || typeof body === 'string') this.#whole.set(cell, head);
    else this.#whole.delete(cell);
  }

  /** A head with a claim or a text is the object that was written. */
  read(cell: number): RunHead {
    return (
      this.#whole.get(cell) ?? {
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
      this.#whole.get(cell)?.key ?? sliceToText(this.#page(cell).bytes, start, start + this.#int(cell, ints.keyBytes))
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
    const before = this.#buckets;
    this.#buckets = new Int32Array(4 * before.length);
    for (let cell of before) {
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

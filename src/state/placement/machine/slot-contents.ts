import { must } from '../../../base/assert.ts';
import { addHash } from '../../../base/hash.ts';
import { type History, noHistory } from './history.ts';
import type { PackedRecord, RecordMemory } from './record-memory.ts';
import type { Term } from './term.ts';

/**
 * The data that a node has of one *slot*, a group of keys that placement replicates as a unit: its records, and the
 * *history* of the changes that they contain. A *term* is one node's period of owning the slot, and its changes are
 * numbered from 1. The term and number of its last change are a record's *version*.
 */
export class SlotContents {
  readonly records: Map<string, PackedRecord>;
  /** The total length of all values. */
  bytes: number;
  /** The term of the last change. */
  readonly #term: Term | undefined;
  #number = 0;
  /** The history as of the last read of `history`. It is updated lazily, so that a change does not allocate one. */
  #history: History;
  /** The XOR of the version hashes of all records. Maintained only once `checksum` has been read. */
  #versionsHash: number | undefined;

  /** `bytes` is the length of all values, if the caller knows it. */
  constructor(records: Map<string, PackedRecord> = new Map(), history: History = noHistory, bytes?: number) {
    this.records = records;
    this.#history = history;
    this.#term = history.newest?.term;
    this.#number = history.newest?.last ?? 0;
    this.bytes = bytes ?? 0;
    if (bytes === undefined) for (const { length } of records.values()) this.bytes += length;
  }

  get history(): History {
    if (this.#term !== undefined && this.#history.newest?.last !== this.#number) {
      this.#history = this.#history.with(this.#term, this.#number);
    }
    return this.#history;
  }

  /** True if this node has nothing of the slot, not even the knowledge that it has no records. */
  get isEmpty(): boolean {
    return this.#term === undefined;
  }

  /** The number of the last change in the current term. */
  get number(): number {
    return this.#number;
  }

  /**
   * A checksum of the versions. It differs if a record is missing, is left over or has another version, or if the last
   * change is another one.
   */
  get checksum(): number {
    if (this.#versionsHash === undefined) {
      this.#versionsHash = 0;
      for (const { term, number } of this.records.values()) this.#versionsHash ^= hashVersion(term, number);
    }
    return addHash(this.#versionsHash, this.#term === undefined ? 0 : hashVersion(this.#term, this.#number)) >>> 0;
  }

  /** Applies the next change of the current term; without a value the record is deleted. The value is copied. */
  change(key: string, value: Uint8Array | undefined, memory: RecordMemory): void {
    this.#number += 1;
    const term = must(this.#term, 'a term');
    const record = this.records.get(key);
    this.bytes += (value?.length ?? 0) - (record?.length ?? 0);
    if (this.#versionsHash !== undefined) {
      if (record !== undefined) this.#versionsHash ^= hashVersion(record.term, record.number);
      if (value !== undefined) this.#versionsHash ^= hashVersion(term, this.#number);
    }
    if (value === undefined) this.records.delete(key);
    else if (record === undefined) this.records.set(key, memory.createRecord(key, term, this.#number, value));
    else {
      record.term = term;
      record.number = this.#number;
      memory.fill(key, record, value);
    }
  }
}

function hashVersion({ counter }: Term, number: number): number {
  return addHash(addHash(1, counter), number);
}

import { emptyBytes } from '../../../base/bytes.ts';
import type { Term, Version } from './term.ts';

/** The value of a record, with the version of the change that wrote it. */
export interface StoredRecord extends Version {
  readonly value: Uint8Array;
}

/**
 * A record whose value lies in a block of `RecordMemory`. A change reuses the object, which reduces garbage collection.
 */
export class PackedRecord implements StoredRecord {
  term: Term;
  number: number;
  length: number = 0;
  block: Uint8Array = emptyBytes;
  start: number = 0;

  constructor(term: Term, number: number) {
    this.term = term;
    this.number = number;
  }

  get value(): Uint8Array {
    return this.block.subarray(this.start, this.start + this.length);
  }

  /** A snapshot of this version, which later changes do not affect. */
  copy(): PackedRecord {
    const copy = new PackedRecord(this.term, this.number);
    copy.length = this.length;
    copy.block = this.block;
    copy.start = this.start;
    return copy;
  }
}

/** A slot (a group of keys) as the compaction sees it: its records, and the total length of their values. */
interface RecordHolder {
  readonly contents: { readonly records: ReadonlyMap<string, PackedRecord>; readonly bytes: number };
}

/**
 * Holds the values of all records that this node has of one placement role, such as the state of all objects of one
 * type. It packs them into shared blocks, because a separate array costs about 200 bytes for each value. Bytes in a
 * block never change. When half of them are garbage, the live ones are copied to new blocks, and the garbage collector
 * frees the old blocks.
 */
export class RecordMemory {
  #block: Uint8Array = emptyBytes;
  readonly #sharedPrefix: string | undefined;
  readonly #shared = new Map<string, WeakRef<Uint8Array>>();
  #blockUsedBytes = 0;
  /** Bytes that were placed since the last compaction began. */
  #placedBytes = 0;
  /** Bytes that were placed since the last compaction step. */
  #recentBytes = 0;
  /** The slot at which the running compaction continues; `undefined` if none is running. */
  #nextSlot: number | undefined;

  constructor(sharedPrefix?: string) {
    this.#sharedPrefix = sharedPrefix;
  }

  /** Creates a record with a copy of the value. */
  createRecord(key: string, term: Term, number: number, value: Uint8Array): PackedRecord {
    const record = new PackedRecord(term, number);
    this.fill(key, record, value);
    return record;
  }

  /** Replaces the value of a record with a copy of `value`. */
  fill(key: string, record: PackedRecord, value: Uint8Array): void {
    record.length = value.length;
    record.start = 0;
    if (value.length >= sharedBytesMin && isSharedKey(key, this.#sharedPrefix)) record.block = this.#share(key, value);
    else if (value.length > packedBytesMax) record.block = new Uint8Array(value);
    else this.#copyIntoBlock(record, value);
    this.#placedBytes += value.length;
    this.#recentBytes += value.length;
  }

  /** Does one step of the compaction, if it is needed. Returns true if more steps must follow. */
  compact(slots: readonly RecordHolder[]): boolean {
    // A step copies more than was written since the last one, so that the compaction ends under any load.
    let budget = stepBytes + 2 * this.#recentBytes;
    this.#recentBytes = 0;
    if (this.#nextSlot === undefined) {
      if (this.#placedBytes < stepBytes) return false;
      // Compact only when about half of the placed bytes are garbage. The check above avoids this sum while little was
      // written.
      if (this.#placedBytes < stepBytes + 2 * slots.reduce((sum, { contents }) => sum + contents.bytes, 0)) {
        return false;
      }
      this.#placedBytes = 0;
      this.#nextSlot = 0;
      for (const [key, value] of this.#shared) if (value.deref() === undefined) this.#shared.delete(key);
    }
    for (; budget > 0 && this.#nextSlot < slots.length; this.#nextSlot += 1) {
      for (const record of slots[this.#nextSlot]?.contents.records.values() ?? []) {
        // A value that has an array of its own (a large or shared one) is not moved.
        if (record.length < record.block.length) this.#copyIntoBlock(record, record.value);
        this.#placedBytes += record.length;
        budget -= record.length + recordCostBytes;
      }
    }
    if (this.#nextSlot === slots.length) this.#nextSlot = undefined;
    return this.#nextSlot !== undefined;
  }

  #share(key: string, value: Uint8Array): Uint8Array {
    const existing = this.#shared.get(key)?.deref();
    if (existing?.length === value.length) return existing;
    const copy = new Uint8Array(value);
    this.#shared.set(key, new WeakRef(copy));
    return copy;
  }

  #copyIntoBlock(record: PackedRecord, value: Uint8Array): void {
    if (this.#blockUsedBytes + value.length > this.#block.length) {
      this.#block = new Uint8Array(blockBytes);
      this.#blockUsedBytes = 0;
    }
    this.#block.set(value, this.#blockUsedBytes);
    record.block = this.#block;
    record.start = this.#blockUsedBytes;
    this.#blockUsedBytes += value.length;
  }
}

/** True if a key has the same value in every slot. Such a value is stored once. */
export function isSharedKey(key: string, sharedPrefix: string | undefined): boolean {
  return sharedPrefix !== undefined && key.startsWith(sharedPrefix);
}

const blockBytes = 65_536;
/** A larger value gets an array of its own. */
const packedBytesMax = 4096;
/** Min size of a shared value. A shorter one takes less memory than the bookkeeping for sharing it. */
const sharedBytesMin = 256;
/** Bytes that one compaction step copies at least, and the garbage below which no compaction starts. */
const stepBytes = 2_000_000;
/** Moving a record takes as long as copying this many bytes. */
const recordCostBytes = 100;

import type { BatchOrigin, LogRecord, NewBatch } from '../log.ts';
import {
  batchFlags,
  batchHeaderBytes,
  BatchHeader,
  type Checksum,
  originBytes,
  paddedBytes,
  setU64,
} from './layout.ts';
import { hexInto } from './log-id.ts';
import { newTarget, type RecordTarget, writeRecord } from './record-writer.ts';

/**
 * The values of a batch header that depend on where and when the batch is written: the log's generation, the segment's
 * checksum seed, and the sync position.
 */
export interface SealContext {
  readonly generation: number;
  readonly seed: number;
  /** All records before this sequence have been synced. */
  readonly synced: number;
}

/**
 * A batch of log records that is not stored yet. `target` is the buffer into which they are encoded, after space for
 * the batch header, which `seal` fills in. The bytes stay in memory until they are stored, because a failed write is
 * repeated in another file.
 */
export class PendingBatch {
  readonly target: RecordTarget;
  readonly term: number;
  readonly timeMs: number;
  count = 0;
  /** Sequence of the first record; set when the batch is complete. */
  first = 0;
  #end = batchHeaderBytes;
  #flags = 0;
  /** -1 until the first `seal` computes it. */
  #bodyChecksum = -1;

  constructor(target: RecordTarget, timeMs: number, term: number) {
    this.target = target;
    this.timeMs = timeMs;
    this.term = term;
  }

  /** Creates a batch from already encoded records. */
  static copy(batch: NewBatch, timeMs: number, term: number): PendingBatch {
    const originLength = batch.origin === undefined ? 0 : originBytes;
    const target = newTarget(paddedBytes(originLength + batch.body.length));
    const pending = new PendingBatch(target, timeMs, term);
    if (batch.origin !== undefined) pending.#writeOrigin(batch.origin);
    target.bytes.set(batch.body, pending.#end);
    pending.#end += batch.body.length;
    pending.count = batch.count;
    return pending;
  }

  get next(): number {
    return this.first + this.count;
  }

  get bytes(): number {
    return paddedBytes(this.#end - batchHeaderBytes);
  }

  /** Says whether a record of at most this number of bytes fits. */
  fits(recordBytes: number): boolean {
    // Up to 7 bytes are padding.
    return this.#end + recordBytes + 7 <= this.target.bytes.length;
  }

  /** Adds a record that fits. */
  add(record: LogRecord, nowMs: number): void {
    this.#end = writeRecord(this.target, this.#end, record, nowMs - this.timeMs);
    this.count += 1;
  }

  /**
   * Fills in the header and returns the bytes to write. It can be called again to rewrite the batch to another segment.
   */
  seal(context: SealContext, checksum: Checksum): Uint8Array {
    const { bytes, view } = this.target;
    if (this.#bodyChecksum < 0) {
      this.#bodyChecksum = checksum(bytes.subarray(batchHeaderBytes, this.#end));
      // Zero the padding, because the buffer may have been used before.
      bytes.fill(0, this.#end, this.bytes);
    }
    scratchHeader.bodyBytes = this.#end - batchHeaderBytes;
    scratchHeader.first = this.first;
    scratchHeader.timeMs = this.timeMs;
    scratchHeader.count = this.count;
    scratchHeader.generation = context.generation;
    scratchHeader.term = this.term;
    scratchHeader.flags = this.#flags;
    scratchHeader.unsynced = Math.max(0, this.first - context.synced);
    scratchHeader.bodyChecksum = this.#bodyChecksum;
    scratchHeader.write(view, 0, context.seed, checksum);
    return bytes.subarray(0, this.bytes);
  }

  #writeOrigin(origin: BatchOrigin): void {
    const { bytes, view } = this.target;
    const at = this.#end;
    hexInto(origin.log, bytes, at);
    view.setUint32(at + 16, origin.life, true);
    view.setUint32(at + 20, origin.lost === true ? 1 : 0, true);
    setU64(view, at + 24, origin.first);
    setU64(view, at + 32, origin.next);
    this.#flags |= batchFlags.origin;
    this.#end += originBytes;
  }
}

/** Scratch header that all calls of `seal` share. */
const scratchHeader = new BatchHeader();

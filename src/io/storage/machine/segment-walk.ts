import { emptyBytes } from '../../../base/bytes.ts';
import {
  alignedAt,
  BatchHeader,
  batchAlignment,
  batchFlags,
  batchHeaderBytes,
  batchKinds,
  batchMagic,
  type Checksum,
} from './layout.ts';

/** A part of a segment file in memory. */
export interface FileWindow {
  readonly bytes: Uint8Array;
  /** File offset of the bytes. It must be a multiple of 8, as `SegmentWalk.at` is. */
  readonly base: number;
  /** True if the bytes reach the end of the file. */
  readonly isEnd: boolean;
}

/** The starting state of a walk. */
export interface WalkStart {
  /** The value from the segment header with which the checksums of its batch headers start. */
  readonly seed: number;
  /** File offset at which to start. */
  readonly at: number;
  /** The sequence that is expected at that offset. */
  readonly first: number;
  /**
   * The lowest generation to accept, or 0 for any. A log's generation grows whenever the log is opened, is truncated or
   * recovers from a disk error.
   */
  readonly minGeneration: number;
  /** First sequence of the next segment. Records from there on in this file are left over from an abandoned write. */
  readonly limit: number;
}

/**
 * The result of one step.
 * - `batch`: `header` and `bodyAt` describe the next batch.
 * - `gap`: the records from `gapFrom` to `expected` are lost.
 * - `more`: the next window must start at `at` and hold at least `neededBytes`.
 * - `end`: nothing further is readable.
 */
export type WalkStep = 'batch' | 'gap' | 'more' | 'end';

/**
 * Parses the batches of one segment (a file of a log), without I/O. The caller reads windows of the file and calls
 * `step` until it returns `more` or `end`. Recovery and readers use the same walk, so they agree on what a file
 * contains.
 *
 * After corruption, the walk searches for the next valid header whose sequence and generation are not lower than
 * before. It reports the skipped sequences as a gap, so `expected` never decreases.
 */
export class SegmentWalk {
  readonly header: BatchHeader = new BatchHeader();
  /** Offset of the current batch's body within the window. */
  bodyAt = 0;
  gapFrom = 0;
  /** Leader term of the last valid batch. */
  term = 0;
  /** The latest time of any valid batch. */
  timeMs = 0;
  /** Like `timeMs`, but ignoring batches that were copied from another log. */
  lastLocalTimeMs = 0;
  neededBytes: number = batchHeaderBytes;
  readonly #seed: number;
  #limit: number;
  readonly #checksum: Checksum;
  #at: number;
  #validEndOffset: number;
  #expected: number;
  #minGeneration: number;
  #highestGeneration: number;
  #synced = 0;
  #view: DataView = new DataView(new ArrayBuffer(0));
  #windowBytes: Uint8Array = emptyBytes;

  constructor(start: WalkStart, checksum: Checksum) {
    this.#seed = start.seed;
    this.#limit = start.limit;
    this.#checksum = checksum;
    this.#at = start.at;
    this.#validEndOffset = start.at;
    this.#expected = start.first;
    this.#minGeneration = start.minGeneration;
    this.#highestGeneration = start.minGeneration;
  }

  /** File offset at which the next step reads. */
  get at(): number {
    return this.#at;
  }

  /** File offset of the end of the last valid batch. */
  get goodEnd(): number {
    return this.#validEndOffset;
  }

  /** The sequence that comes next. */
  get expected(): number {
    return this.#expected;
  }

  /**
   * The highest generation seen. Batches with a corrupt body count too: other nodes may have received their records, so
   * their generation must not be used again.
   */
  get life(): number {
    return this.#highestGeneration;
  }

  /** All records before this sequence had been synced, according to the batches seen so far. */
  get synced(): number {
    return this.#synced;
  }

  /** Sets a new limit, so that more records of a growing segment can be read. */
  extend(limit: number): void {
    this.#limit = limit;
  }

  step(window: FileWindow): WalkStep {
    if (this.#windowBytes !== window.bytes) {
      const { bytes } = window;
      this.#windowBytes = bytes;
      this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    }
    for (;;) {
      if (this.#expected >= this.#limit) return 'end';
      const offset = this.#at - window.base;
      const remainingBytes = window.bytes.length - offset;
      if (remainingBytes < batchHeaderBytes) return this.#needMore(batchHeaderBytes, window);
      if (!this.#readHeader(offset)) {
        this.#skipToNextMagic(offset, remainingBytes);
        continue;
      }
      const { totalBytes } = this.header;
      if (remainingBytes < totalBytes) return this.#needMore(totalBytes, window);
      if (!this.#isBodyValid(offset)) {
        // The header is valid, so its length can be used to skip the body. The gap is reported at the next valid batch.
        this.#at += totalBytes;
        continue;
      }
      const step = this.#acceptBatch(offset);
      if (step !== undefined) return step;
    }
  }

  /**
   * Handles the valid batch at `offset`. If there is a gap before it, reports that first, and the batch on the next
   * step. Returns `undefined` for a batch without records (the mark of a clean close), which the walk skips.
   */
  #acceptBatch(offset: number): WalkStep | undefined {
    const { header } = this;
    if (header.first >= this.#limit) return 'end';
    if (header.first > this.#expected) {
      this.gapFrom = this.#expected;
      this.#expected = header.first;
      return 'gap';
    }
    this.#minGeneration = header.generation;
    this.term = header.term;
    this.timeMs = Math.max(this.timeMs, header.timeMs);
    if ((header.flags & batchFlags.origin) === 0) this.lastLocalTimeMs = Math.max(this.lastLocalTimeMs, header.timeMs);
    // `unsynced` is the number of records before this batch that were not yet synced when it was written.
    this.#synced = Math.max(this.#synced, header.first - header.unsynced);
    this.#at += header.totalBytes;
    this.#validEndOffset = this.#at;
    if (header.kind !== batchKinds.records) return undefined;
    this.#expected = header.next;
    this.neededBytes = batchHeaderBytes;
    this.bodyAt = offset + batchHeaderBytes;
    return 'batch';
  }

  #needMore(neededBytes: number, window: FileWindow): WalkStep {
    this.neededBytes = neededBytes;
    return window.isEnd ? 'end' : 'more';
  }

  #readHeader(offset: number): boolean {
    const { header } = this;
    if (!header.read(this.#view, offset, this.#seed, this.#checksum)) return false;
    if (header.first < this.#expected || header.generation < this.#minGeneration) return false;
    this.#highestGeneration = Math.max(this.#highestGeneration, header.generation);
    return true;
  }

  #isBodyValid(offset: number): boolean {
    const start = offset + batchHeaderBytes;
    const body = this.#windowBytes.subarray(start, start + this.header.bodyBytes);
    return this.#checksum(body) === this.header.bodyChecksum;
  }

  /** Advances to the next offset in the window at which a header may begin. */
  #skipToNextMagic(offset: number, remainingBytes: number): void {
    const view = this.#view;
    const last = offset + remainingBytes - batchHeaderBytes;
    let next = alignedAt(offset + 1);
    while (next <= last && view.getUint32(next, true) !== batchMagic) next += batchAlignment;
    this.#at += next - offset;
  }
}

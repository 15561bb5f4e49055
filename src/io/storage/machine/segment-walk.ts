import { emptyBytes } from '../../../base/bytes.js';
import {
  alignedAt,
  BatchHeader,
  batchAlignment,
  batchFlags,
  batchHeaderBytes,
  batchKinds,
  batchMagic,
  type Checksum,
} from './layout.js';

/** A part of a segment file in memory. */
export interface FileWindow {
  readonly bytes: Uint8Array;
  /** Where in the file the bytes begin: a multiple of 8, such as `SegmentWalk.at`. */
  readonly base: number;
  /** True when the file ends where the bytes do. */
  readonly isEnd: boolean;
}

/** How a walk begins. */
export interface WalkStart {
  readonly seed: number;
  /** Where to begin in the file. */
  readonly at: number;
  /** The sequence that is expected there. */
  readonly first: number;
  readonly life: number;
  /** The first sequence of the next segment. What stands here from there on is left over from a write that was given up. */
  readonly limit: number;
}

/**
 * What a step found. `batch`: `header` and `bodyAt` describe it. `gap`: records from `gapFrom` to `expected` are lost. `more`: the window must
 * hold the file from `at` on, `wantedBytes` at least. `end`: nothing that follows is readable.
 */
export type WalkStep = 'batch' | 'gap' | 'more' | 'end';

/**
 * Walks through the batches of one segment. After damage it looks for the next sound header whose sequence and life are not smaller than
 * before. The same walk serves recovery and readers, so both agree on what a file holds.
 */
export class SegmentWalk {
  readonly header: BatchHeader = new BatchHeader();
  /** Where the body of the batch begins in the window's bytes. */
  bodyAt = 0;
  gapFrom = 0;
  /** Term and time of the last sound batch. */
  term = 0;
  timeMs = 0;
  /** Like `timeMs`, without the batches that came from another log. */
  ownMs = 0;
  wantedBytes: number = batchHeaderBytes;
  readonly #seed: number;
  #limit: number;
  readonly #checksum: Checksum;
  #at: number;
  #goodEnd: number;
  #expected: number;
  #life: number;
  #highestLife: number;
  #synced = 0;
  #view: DataView = new DataView(new ArrayBuffer(0));
  #viewed: Uint8Array = emptyBytes;

  constructor(start: WalkStart, checksum: Checksum) {
    this.#seed = start.seed;
    this.#limit = start.limit;
    this.#checksum = checksum;
    this.#at = start.at;
    this.#goodEnd = start.at;
    this.#expected = start.first;
    this.#life = start.life;
    this.#highestLife = start.life;
  }

  /** Where the next step looks in the file. */
  get at(): number {
    return this.#at;
  }

  /** Where the last sound batch ends in the file. */
  get goodEnd(): number {
    return this.#goodEnd;
  }

  /** The sequence that comes next. */
  get expected(): number {
    return this.#expected;
  }

  /** The highest life seen, in damaged batches too: their records may have been passed on. */
  get life(): number {
    return this.#highestLife;
  }

  /** Everything before this sequence had been synced when the batches seen so far were written. */
  get synced(): number {
    return this.#synced;
  }

  /** Moves the end: more records of a segment that grows may be read. */
  extend(limit: number): void {
    this.#limit = limit;
  }

  step(window: FileWindow): WalkStep {
    if (this.#viewed !== window.bytes) {
      const { bytes } = window;
      this.#viewed = bytes;
      this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    }
    for (;;) {
      if (this.#expected >= this.#limit) return 'end';
      const place = this.#at - window.base;
      const left = window.bytes.length - place;
      if (left < batchHeaderBytes) return this.#short(batchHeaderBytes, window);
      if (!this.#readHeader(place)) {
        this.#search(place, left);
        continue;
      }
      const { totalBytes } = this.header;
      if (left < totalBytes) return this.#short(totalBytes, window);
      if (!this.#isBodySound(place)) {
        // The header is sound, so its length is too. What is lost shows at the next batch.
        this.#at += totalBytes;
        continue;
      }
      const step = this.#take(place);
      if (step !== undefined) return step;
    }
  }

  /** The batch at `place` is sound: reports the gap before it first, then the batch. */
  #take(place: number): WalkStep | undefined {
    const { header } = this;
    if (header.first >= this.#limit) return 'end';
    if (header.first > this.#expected) {
      this.gapFrom = this.#expected;
      this.#expected = header.first;
      return 'gap';
    }
    this.#life = header.life;
    this.term = header.term;
    this.timeMs = Math.max(this.timeMs, header.timeMs);
    if ((header.flags & batchFlags.origin) === 0) this.ownMs = Math.max(this.ownMs, header.timeMs);
    this.#synced = Math.max(this.#synced, header.first - header.unsynced);
    this.#at += header.totalBytes;
    this.#goodEnd = this.#at;
    if (header.kind !== batchKinds.records) return undefined;
    this.#expected = header.next;
    this.wantedBytes = batchHeaderBytes;
    this.bodyAt = place + batchHeaderBytes;
    return 'batch';
  }

  #short(wantedBytes: number, window: FileWindow): WalkStep {
    this.wantedBytes = wantedBytes;
    return window.isEnd ? 'end' : 'more';
  }

  #readHeader(place: number): boolean {
    const { header } = this;
    if (!header.read(this.#view, place, this.#seed, this.#checksum)) return false;
    if (header.first < this.#expected || header.life < this.#life) return false;
    this.#highestLife = Math.max(this.#highestLife, header.life);
    return true;
  }

  #isBodySound(place: number): boolean {
    const start = place + batchHeaderBytes;
    const body = this.#viewed.subarray(start, start + this.header.bodyBytes);
    return this.#checksum(body) === this.header.bodyChecksum;
  }

  /** Moves to the next place in the window where a header may begin. */
  #search(place: number, left: number): void {
    const view = this.#view;
    const last = place + left - batchHeaderBytes;
    let next = alignedAt(place + 1);
    while (next <= last && view.getUint32(next, true) !== batchMagic) next += batchAlignment;
    this.#at += next - place;
  }
}

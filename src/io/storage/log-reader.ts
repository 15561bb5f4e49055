import { assert, must } from '../../base/assert.js';
import { batchHeaderBytes, type Checksum, segmentStart } from './machine/layout.js';
import { readBatch } from './machine/read-batch.js';
import { SegmentWalk } from './machine/segment-walk.js';
import type { OpenFile } from './files.js';
import type { GapBatch, LogBatch, LogReader } from './log.js';
import { readWindow } from './read-window.js';
import { indexOf, type Segment, type SegmentFiles } from './segment-files.js';

/** What a reader needs of its log. */
export interface ReadableLog {
  readonly first: number;
  readonly end: number;
  readonly files: SegmentFiles;
  readonly checksum: Checksum;
  /** Resolves when `end` grew, or the log was closed. */
  more(): Promise<void>;
  forget(reader: SegmentLogReader): void;
}

/** A segment that is being read. */
interface Place {
  readonly segment: Segment;
  readonly file: OpenFile;
  readonly walk: SegmentWalk;
}

/** Reads a log from its files. Between two calls of `next` it keeps an open file and a place in it, no records. */
export class SegmentLogReader implements LogReader {
  readonly #log: ReadableLog;
  readonly #findFirst: () => number;
  #position: number;
  #place: Place | undefined;
  #isReading = false;
  #isClosed = false;
  /** The first read goes to the disk, because a new reader may be looking for damage. */
  #isFollowing = false;

  /** `findFirst` returns the oldest record that this reader may see. The files MUST have it. */
  constructor(log: ReadableLog, from: number, findFirst = (): number => log.first) {
    this.#log = log;
    this.#findFirst = findFirst;
    this.#position = from;
  }

  get position(): number {
    return this.#position;
  }

  async next(maxBytes: number): Promise<readonly LogBatch[]> {
    assert(!this.#isReading, 'one call of next() at a time');
    this.#isReading = true;
    try {
      return await this.#next(maxBytes);
    } finally {
      this.#isReading = false;
      if (this.#isClosed) await this.#leave();
    }
  }

  /** The log's end was cut: what was read beyond it is void, and the same sequences come again. */
  rewind(next: number): void {
    if (this.#position <= next) return;
    this.#position = next;
    if (!this.#isReading) void this.#leave();
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#log.forget(this);
    if (!this.#isReading) void this.#leave();
  }

  async #next(maxBytes: number): Promise<readonly LogBatch[]> {
    const log = this.#log;
    while (!this.#isClosed) {
      const first = this.#findFirst();
      if (this.#position < first) return [this.#gapTo(first, 'removed')];
      if (this.#position >= log.end) {
        await log.more();
        continue;
      }
      const batches = await this.#read(maxBytes);
      if (batches.length > 0) return batches;
    }
    return [];
  }

  async #read(maxBytes: number): Promise<readonly LogBatch[]> {
    const place = this.#place ?? (await this.#open());
    if (place === undefined) return [];
    const { walk, segment, file } = place;
    const limit = Math.min(this.#log.files.limitOf(segment), this.#log.end);
    walk.extend(limit);
    let wantedBytes = Math.min(maxBytes, segment.bytes - walk.at);
    for (;;) {
      const base = walk.at;
      // With the header behind a large batch, the next read knows its length, and does not begin with a window that is too short.
      const withHeaderBytes = Math.min(walk.wantedBytes + batchHeaderBytes, segment.bytes - base);
      const lengthBytes = Math.max(wantedBytes, walk.wantedBytes, withHeaderBytes);
      const recent = this.#isFollowing ? this.#log.files.findRecent(segment, base, lengthBytes) : undefined;
      const bytes = recent ?? (await readWindow(file, base, lengthBytes));
      this.#isFollowing = true;
      const batches: LogBatch[] = [];
      const isEnd = this.#collect(place, { bytes, base, isEnd: bytes.length < lengthBytes }, limit, batches);
      if (isEnd) await this.#finish(place, limit, batches);
      if (isEnd || batches.length > 0) return batches;
      // Nothing fitted, or the window held nothing but damage.
      wantedBytes = Math.min(maxBytes, segment.bytes - walk.at);
    }
  }

  /** Takes what the window holds. True at the end of what can be read now. */
  #collect(
    { walk, segment }: Place,
    window: { readonly bytes: Uint8Array; readonly base: number; readonly isEnd: boolean },
    limit: number,
    batches: LogBatch[],
  ): boolean {
    const index = indexOf(segment);
    for (;;) {
      const step = walk.step(window);
      if (step === 'end') return true;
      if (step === 'more') return false;
      if (step === 'gap') {
        if (walk.expected > this.#position) batches.push(this.#gapTo(walk.expected, 'damaged'));
        continue;
      }
      const { header, bodyAt } = walk;
      index.note(header.first, walk.at - header.totalBytes);
      const body = window.bytes.subarray(bodyAt, bodyAt + header.bodyBytes);
      const batch = readBatch(header, body, { from: this.#position, limit });
      if (batch === undefined) continue;
      batches.push(batch);
      this.#position = batch.next;
    }
  }

  /** The walk ended: at the end of the log, at the end of the segment, or because the rest of it cannot be read. */
  async #finish({ walk, segment }: Place, limit: number, batches: LogBatch[]): Promise<void> {
    if (walk.expected < limit) batches.push(this.#gapTo(limit, 'damaged'));
    else if (this.#position < this.#log.files.limitOf(segment)) return;
    await this.#leave();
  }

  /** `undefined` when the segment was deleted or replaced meanwhile: the next try finds what is there now. */
  async #open(): Promise<Place | undefined> {
    const { files, checksum, end } = this.#log;
    const segment = must(files.find(this.#position), 'a segment with the record');
    try {
      const head = await files.head(segment);
      const seed = head.kind === 'good' ? head.seed : 0;
      const file = await files.openForReading(segment);
      if (files.has(segment)) {
        const from = await this.#seek(segment, file, seed);
        this.#place = { segment, file, walk: new SegmentWalk({ ...from, seed, life: 0, limit: end }, checksum) };
        return this.#place;
      }
      await file.close();
    } catch (error) {
      if (files.has(segment)) throw error;
    }
    return undefined;
  }

  /** Finds a batch shortly before the position. Small steps, as a reader with little credit takes them, would take long here. */
  async #seek(
    segment: Segment,
    file: OpenFile,
    seed: number,
  ): Promise<{ readonly at: number; readonly first: number }> {
    const index = indexOf(segment);
    const known = index.find(this.#position) ?? { sequence: segment.first, at: segmentStart };
    let from = { at: known.at, first: known.sequence };
    const walk = new SegmentWalk({ ...from, seed, life: 0, limit: this.#position }, this.#log.checksum);
    const end = index.findEnd(this.#position) ?? segment.bytes;
    while (walk.expected < this.#position) {
      const base = walk.at;
      // Only damage, or a file that has grown meanwhile, leads beyond the end.
      const lengthBytes = Math.max(base < end ? Math.min(seekBytes, end - base) : seekBytes, walk.wantedBytes);
      const bytes = await readWindow(file, base, lengthBytes);
      const window = { bytes, base, isEnd: bytes.length < lengthBytes };
      let step = walk.step(window);
      for (; step === 'batch' || step === 'gap'; step = walk.step(window)) {
        if (step === 'gap') continue;
        const { header, at } = walk;
        from = { at: at - header.totalBytes, first: header.first };
        index.note(from.first, from.at);
      }
      if (step === 'end') break;
    }
    return from;
  }

  async #leave(): Promise<void> {
    const place = this.#place;
    this.#place = undefined;
    await place?.file.close();
  }

  #gapTo(next: number, reason: GapBatch['reason']): GapBatch {
    const gap: GapBatch = { kind: 'gap', first: this.#position, next, reason };
    this.#position = next;
    return gap;
  }
}

/** Read at once while a reader looks for its place. */
const seekBytes = 0x8_0000;

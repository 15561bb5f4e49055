/**
 * Reads an on-disk log from a given sequence (record number). A log is a series of files called *segments*, each of
 * which holds checksummed *batches* of records. A *window* is a range of a file that was read into memory, and a *walk*
 * (`SegmentWalk`) parses the batches in successive windows and skips corrupt bytes.
 */
import { assert, must } from '../../base/assert.ts';
import { batchHeaderBytes, type Checksum, segmentStart } from './machine/layout.ts';
import { readBatch } from './machine/read-batch.ts';
import { SegmentWalk } from './machine/segment-walk.ts';
import type { OpenFile } from './files.ts';
import type { GapBatch, LogBatch, LogReader } from './log.ts';
import { readWindow } from './read-window.ts';
import { seekIndexOf, type Segment, type SegmentFiles } from './segment-files.ts';

/** The view of a log that its readers use. The readable sequences run from `first` to just before `end`. */
export interface ReadableLog {
  readonly first: number;
  readonly end: number;
  readonly files: SegmentFiles;
  readonly checksum: Checksum;
  /** Resolves when `end` has advanced or the log has been closed. */
  more(): Promise<void>;
  /** Called each time a reader skips corrupt records. */
  onCorrupt?(gap: GapBatch): void;
  /** Unregisters a reader that was closed. */
  removeReader(reader: SegmentLogReader): void;
}

/** The segment that is being read, with its open file and the position in it. */
interface OpenSegment {
  readonly segment: Segment;
  readonly file: OpenFile;
  readonly walk: SegmentWalk;
}

/**
 * Reads the batches of a log from its segment files, and waits at the end for new records. Deleted and corrupt ranges
 * are returned as gaps. Between calls of `next`, it holds an open file and a position, but no records.
 */
export class SegmentLogReader implements LogReader {
  readonly #log: ReadableLog;
  readonly #findFirst: () => number;
  #position: number;
  #current: OpenSegment | undefined;
  #isReading = false;
  #isClosed = false;
  /**
   * Whether reads may use the cache of recent writes. The first read always goes to the disk, because a new reader may
   * be checking for corruption.
   */
  #mayUseCache = false;

  /** `findFirst` returns the oldest sequence that this reader may see. It MUST still be in the files. */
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
      if (this.#isClosed) await this.#closeSegment();
    }
  }

  /**
   * Called when the log was truncated at `next`. Anything read beyond it is invalid, and those sequences will be read
   * again.
   */
  rewind(next: number): void {
    if (this.#position <= next) return;
    this.#position = next;
    if (!this.#isReading) void this.#closeSegment();
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#log.removeReader(this);
    if (!this.#isReading) void this.#closeSegment();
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
    const current = this.#current ?? (await this.#open());
    if (current === undefined) return [];
    const { walk, segment, file } = current;
    // Read up to the end of this segment or of the log, whichever comes first.
    const limit = Math.min(this.#log.files.endOf(segment), this.#log.end);
    walk.extend(limit);
    // `walk.at` is the file offset of the next batch, and `walk.neededBytes` is the smallest window with which the walk
    // can continue.
    let requestedBytes = Math.min(maxBytes, segment.bytes - walk.at);
    for (;;) {
      const base = walk.at;
      // Also read the header after a large batch, so that the next read knows its length and does not start with too
      // small a window.
      const withHeaderBytes = Math.min(walk.neededBytes + batchHeaderBytes, segment.bytes - base);
      const lengthBytes = Math.max(requestedBytes, walk.neededBytes, withHeaderBytes);
      const recent = this.#mayUseCache ? this.#log.files.findRecent(segment, base, lengthBytes) : undefined;
      const bytes = recent ?? (await readWindow(file, base, lengthBytes));
      this.#mayUseCache = true;
      const batches: LogBatch[] = [];
      const isEnd = this.#collectBatches(current, { bytes, base, isEnd: bytes.length < lengthBytes }, limit, batches);
      if (isEnd) await this.#handleEndOfWalk(current, limit, batches);
      if (isEnd || batches.length > 0) return batches;
      // The window held no complete batch, or only corrupt bytes, so read again.
      requestedBytes = Math.min(maxBytes, segment.bytes - walk.at);
    }
  }

  /**
   * Adds the batches and gaps in the window to `batches`. Returns true at the end of what can currently be read from
   * the segment.
   */
  #collectBatches(
    { walk, segment }: OpenSegment,
    window: { readonly bytes: Uint8Array; readonly base: number; readonly isEnd: boolean },
    limit: number,
    batches: LogBatch[],
  ): boolean {
    const index = seekIndexOf(segment);
    for (;;) {
      const step = walk.step(window);
      if (step === 'end') return true;
      if (step === 'more') return false;
      if (step === 'gap') {
        // The walk has skipped corrupt bytes. Report the sequences before the next valid batch as lost.
        if (walk.expected > this.#position) batches.push(this.#gapTo(walk.expected, 'damaged'));
        continue;
      }
      const { header, bodyAt } = walk;
      // Remember the offset of this batch in the segment's sparse index, so that later seeks can start here.
      index.record(header.first, walk.at - header.totalBytes);
      const body = window.bytes.subarray(bodyAt, bodyAt + header.bodyBytes);
      const batch = readBatch(header, body, { from: this.#position, limit });
      if (batch === undefined) continue;
      batches.push(batch);
      this.#position = batch.next;
    }
  }

  /**
   * Handles the end of a walk. If the walk stopped before `limit`, the records in between are unreadable and are
   * reported as a gap. The segment is closed, unless the reader has only caught up with the writer and more records
   * will follow in it.
   */
  async #handleEndOfWalk({ walk, segment }: OpenSegment, limit: number, batches: LogBatch[]): Promise<void> {
    if (walk.expected < limit) batches.push(this.#gapTo(limit, 'damaged'));
    else if (this.#position < this.#log.files.endOf(segment)) return;
    await this.#closeSegment();
  }

  /**
   * Opens the segment that contains the position. Returns `undefined` if it was deleted or replaced meanwhile, so that
   * the caller retries.
   */
  async #open(): Promise<OpenSegment | undefined> {
    const { files, checksum, end } = this.#log;
    const segment = must(files.find(this.#position), 'a segment with the record');
    try {
      const head = await files.readHeader(segment);
      // The checksums of the batches start from a seed in the segment header. Without a valid header they all fail, and
      // the segment is read as a gap.
      const seed = head.kind === 'good' ? head.seed : 0;
      const file = await files.openForReading(segment);
      if (files.has(segment)) {
        const from = await this.#seek(segment, file, seed);
        // The minimum generation is 0, so that batches of every generation are accepted.
        this.#current = {
          segment,
          file,
          walk: new SegmentWalk({ ...from, seed, minGeneration: 0, limit: end }, checksum),
        };
        return this.#current;
      }
      await file.close();
    } catch (error) {
      if (files.has(segment)) throw error;
    }
    return undefined;
  }

  /**
   * Finds a batch that starts shortly before the position. It uses large reads, because scanning with a caller's small
   * `maxBytes` would be slow.
   */
  async #seek(
    segment: Segment,
    file: OpenFile,
    seed: number,
  ): Promise<{ readonly at: number; readonly first: number }> {
    const index = seekIndexOf(segment);
    const indexed = index.find(this.#position) ?? { sequence: segment.first, at: segmentStart };
    let from = { at: indexed.at, first: indexed.sequence };
    const walk = new SegmentWalk({ ...from, seed, minGeneration: 0, limit: this.#position }, this.#log.checksum);
    // The offset of the first indexed batch after the position. Reads stop there, because the batch that is sought lies
    // before it.
    const end = index.findEnd(this.#position) ?? segment.bytes;
    while (walk.expected < this.#position) {
      const base = walk.at;
      // The walk passes `end` only if the file is corrupt or has grown meanwhile.
      const lengthBytes = Math.max(base < end ? Math.min(seekBytes, end - base) : seekBytes, walk.neededBytes);
      const bytes = await readWindow(file, base, lengthBytes);
      const window = { bytes, base, isEnd: bytes.length < lengthBytes };
      let step = walk.step(window);
      for (; step === 'batch' || step === 'gap'; step = walk.step(window)) {
        if (step === 'gap') continue;
        const { header, at } = walk;
        from = { at: at - header.totalBytes, first: header.first };
        index.record(from.first, from.at);
      }
      if (step === 'end') break;
    }
    return from;
  }

  async #closeSegment(): Promise<void> {
    const current = this.#current;
    this.#current = undefined;
    await current?.file.close();
  }

  #gapTo(next: number, reason: GapBatch['reason']): GapBatch {
    const gap: GapBatch = { kind: 'gap', first: this.#position, next, reason };
    this.#position = next;
    if (reason === 'damaged') this.#log.onCorrupt?.(gap);
    return gap;
  }
}

/** Size of each read while seeking. */
const seekBytes = 0x8_0000;

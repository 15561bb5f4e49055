import { must } from '../../../base/assert.js';
import { type Checksum, encodeSegmentHeader, type SegmentHeader } from './layout.js';
import { type SegmentFile, segmentName } from './segments.js';

/** A segment file as its writer knows it. */
export class WriterSegment {
  readonly name: string;
  readonly first: number;
  readonly life: number;
  /** The checksum of its header, which begins the checksums of its batches. */
  readonly seed: number;
  /** Where the next batch goes. */
  at: number;
  /** Sequence after the last record that was written. */
  next: number;
  /** True while the file takes over from older ones and is not complete; they count until it is synced. */
  replaces = false;
  /** Where the last mark ends, see closing-mark. */
  #markedAt = 0;
  #header: Uint8Array | undefined;

  private constructor(file: Omit<SegmentFile, 'bytes'>, seed: number, at: number, next: number) {
    this.name = file.name;
    this.first = file.first;
    this.life = file.life;
    this.seed = seed;
    this.at = at;
    this.next = next;
  }

  /** A file that does not exist yet. */
  static create(header: SegmentHeader, checksum: Checksum): WriterSegment {
    const bytes = encodeSegmentHeader(header, checksum);
    const seed = new DataView(bytes.buffer).getUint32(60, true);
    const { first, life } = header;
    const segment = new WriterSegment({ name: segmentName(first, life), first, life }, seed, 0, first);
    segment.#header = bytes;
    return segment;
  }

  /** A file that can be continued: it holds sound batches up to its end. */
  static resume(file: SegmentFile, seed: number, next: number): WriterSegment {
    return new WriterSegment(file, seed, file.bytes, next);
  }

  /** True when nothing was written since the last mark. */
  get isMarked(): boolean {
    return this.#markedAt === this.at;
  }

  /** Takes the place for a mark, and returns where that is. */
  takeMark(bytes: number): number {
    const { at } = this;
    this.at += bytes;
    this.#markedAt = this.at;
    return at;
  }

  /** True until the header was taken. */
  get isNew(): boolean {
    return this.#header !== undefined;
  }

  /** Returns what the file begins with; what follows goes behind it. */
  takeHeader(): Uint8Array {
    const header = must(this.#header, 'a new segment');
    this.#header = undefined;
    this.at = header.length;
    return header;
  }
}

import { must } from '../../../base/assert.ts';
import { type Checksum, encodeSegmentHeader, type SegmentHeader } from './layout.ts';
import { type SegmentFile, segmentName } from './segments.ts';

/** The state that `LogWriter` keeps for one segment, a file of a log. */
export class WriterSegment {
  readonly name: string;
  /** Sequence of the first record. */
  readonly first: number;
  /** The generation of the log in which the file was created. A later one supersedes an earlier one. */
  readonly generation: number;
  /** Checksum of the segment header, which seeds the checksums of the batch headers. */
  readonly seed: number;
  /** File offset of the next batch. */
  writeOffset: number;
  /** Sequence after the last record that was written. */
  next: number;
  /**
   * True while the file has a temporary name and will supersede older files. They stay in effect until it is synced and
   * renamed.
   */
  isDraft = false;
  /** End offset of the last closing mark, an entry that states that everything before it is synced. */
  #markedAt = 0;
  #header: Uint8Array | undefined;

  private constructor(file: Omit<SegmentFile, 'bytes'>, seed: number, at: number, next: number) {
    this.name = file.name;
    this.first = file.first;
    this.generation = file.life;
    this.seed = seed;
    this.writeOffset = at;
    this.next = next;
  }

  /** Creates the state for a file that does not exist yet. */
  static create(header: SegmentHeader, checksum: Checksum): WriterSegment {
    const bytes = encodeSegmentHeader(header, checksum);
    // The header's checksum is stored at offset 60.
    const seed = new DataView(bytes.buffer).getUint32(60, true);
    const { first, life: generation } = header;
    const segment = new WriterSegment(
      { name: segmentName(first, generation), first, life: generation },
      seed,
      0,
      first,
    );
    segment.#header = bytes;
    return segment;
  }

  /** Creates the state for appending to an existing file, which must end with a valid batch. */
  static resume(file: SegmentFile, seed: number, next: number): WriterSegment {
    return new WriterSegment(file, seed, file.bytes, next);
  }

  /** True if nothing was written since the last closing mark. */
  get isMarked(): boolean {
    return this.#markedAt === this.writeOffset;
  }

  /** Reserves space for a closing mark, and returns its offset. */
  reserveClosingMark(bytes: number): number {
    const { writeOffset: at } = this;
    this.writeOffset += bytes;
    this.#markedAt = this.writeOffset;
    return at;
  }

  /** True until `takeHeader` is called. */
  get isNew(): boolean {
    return this.#header !== undefined;
  }

  /** Returns the encoded header, and moves the write offset past it. Call it once. */
  takeHeader(): Uint8Array {
    const header = must(this.#header, 'a new segment');
    this.#header = undefined;
    this.writeOffset = header.length;
    return header;
  }
}

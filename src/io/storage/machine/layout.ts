import { bytesToHex, hexInto } from './log-id.ts';

/**
 * The binary layout of a segment, which is one file of a log: two copies of the segment header, then batches. A batch
 * is a group of records that were appended together, with its own header and checksums. All numbers are little-endian.
 * docs/reference/formats.md describes the format for people who write their own reader.
 */

/** The version that this code writes. Files of a higher one are refused. */
export const logFormatVersion = 1;

/** Offset of the first batch in a segment. */
export const segmentStart = 128;

/** Size of a batch header. */
export const batchHeaderBytes = 56;

/**
 * Size of the `BatchOrigin`, which identifies the log from which a batch was copied. It starts the body of a batch with
 * the `origin` flag.
 */
export const originBytes = 40;

/** Batches begin at offsets that are multiples of this value. */
export const batchAlignment = 8;

/**
 * Maximum size of a batch body: one record of 16 MiB with its topic and headers. It also bounds what a reader allocates
 * for a valid header.
 */
export const bodyBytesMax = 0x102_0000;

/** CRC-32 as in zlib, continued from `start`. */
export type Checksum = (bytes: Uint8Array, start?: number) => number;

/** The header of a segment: the log's id, the first sequence, the log's generation and the creation time. */
export interface SegmentHeader {
  readonly id: string;
  readonly first: number;
  readonly life: number;
  readonly createdMs: number;
}

/**
 * The result of reading a segment header. `seed` initializes the checksums of the segment's batch headers, so that
 * batches from another file fail validation.
 */
export type SegmentHeaderRead =
  | { readonly kind: 'good'; readonly header: SegmentHeader; readonly seed: number }
  | { readonly kind: 'damaged' }
  | { readonly kind: 'newer'; readonly version: number };

// The ASCII bytes `SBL1`.
const segmentMagic = 0x314c4253;
/** The ASCII bytes `SBB1`, with which every batch begins. */
export const batchMagic = 0x31424253;
const headerCopyBytes = 64;
/** Offset of the header's checksum, which also serves as the seed of the segment. */
const seedAt = headerCopyBytes - 4;

/** Returns the first `segmentStart` bytes of a segment. */
export function encodeSegmentHeader(header: SegmentHeader, checksum: Checksum): Uint8Array {
  const bytes = new Uint8Array(segmentStart);
  const view = new DataView(bytes.buffer);
  view.setUint32(0, segmentMagic, true);
  view.setUint16(4, logFormatVersion, true);
  view.setUint16(6, segmentStart, true);
  hexInto(header.id, bytes, 8);
  setU64(view, 24, header.first);
  setU64(view, 32, header.createdMs);
  view.setUint32(40, header.life, true);
  view.setUint32(seedAt, checksum(bytes.subarray(0, seedAt)), true);
  // Write the header twice, so that one corrupt byte does not make the whole file unreadable.
  bytes.copyWithin(headerCopyBytes, 0, headerCopyBytes);
  return bytes;
}

/** Parses the segment header. One intact copy is enough. */
export function readSegmentHeader(bytes: Uint8Array, checksum: Checksum): SegmentHeaderRead {
  const first = readHeaderCopy(bytes, 0, checksum);
  return first.kind === 'good' ? first : readHeaderCopy(bytes, headerCopyBytes, checksum);
}

function readHeaderCopy(bytes: Uint8Array, at: number, checksum: Checksum): SegmentHeaderRead {
  if (bytes.length < at + headerCopyBytes) return { kind: 'damaged' };
  const view = new DataView(bytes.buffer, bytes.byteOffset + at, headerCopyBytes);
  const seed = view.getUint32(seedAt, true);
  const isValid = view.getUint32(0, true) === segmentMagic && checksum(bytes.subarray(at, at + seedAt)) === seed;
  if (!isValid) return { kind: 'damaged' };
  const version = view.getUint16(4, true);
  if (version > logFormatVersion) return { kind: 'newer', version };
  const header = {
    id: bytesToHex(bytes, at + 8, at + 24),
    first: getU64(view, 24),
    createdMs: getU64(view, 32),
    life: view.getUint32(40, true),
  };
  return { kind: 'good', header, seed };
}

/**
 * The kinds of batches. `closed` is the closing mark at the end of a cleanly closed log; its body is the log's first
 * sequence.
 */
export const batchKinds = { records: 0, closed: 1 } as const;

/** Bits of a batch's flags. */
export const batchFlags = { origin: 1 } as const;

/**
 * The header of a batch. It is mutable, so that one object can be reused for many batches.
 *
 * `unsynced` is the number of sequences before `first` that were not yet synced when this batch was written. It shows
 * which records are certainly on disk, so recovery can distinguish their corruption from a write that a power failure
 * interrupted.
 */
export class BatchHeader {
  bodyBytes = 0;
  first = 0;
  timeMs = 0;
  count = 0;
  generation = 0;
  term = 0;
  kind = 0;
  flags = 0;
  unsynced = 0;
  bodyChecksum = 0;

  get next(): number {
    return this.first + this.count;
  }

  /** Bytes from this header to the next one. */
  get totalBytes(): number {
    return paddedBytes(this.bodyBytes);
  }

  /** Writes the header at `at`, with a checksum that starts from the segment's seed. */
  write(view: DataView, at: number, seed: number, checksum: Checksum): void {
    view.setUint32(at, batchMagic, true);
    view.setUint32(at + 4, this.bodyBytes, true);
    setU64(view, at + 8, this.first);
    setU64(view, at + 16, this.timeMs);
    view.setUint32(at + 24, this.count, true);
    view.setUint32(at + 28, this.generation, true);
    view.setUint32(at + 32, this.term, true);
    view.setUint8(at + 36, this.kind);
    // Compression: none.
    view.setUint8(at + 37, 0);
    view.setUint16(at + 38, this.flags, true);
    view.setUint32(at + 40, this.unsynced, true);
    // Reserved.
    view.setUint32(at + 44, 0, true);
    view.setUint32(at + 48, this.bodyChecksum, true);
    view.setUint32(at + 52, checksum(bytesOf(view, at, at + 52), seed), true);
  }

  /** Reads the header at `at`. Returns false if the bytes are not a valid batch header of this segment. */
  read(view: DataView, at: number, seed: number, checksum: Checksum): boolean {
    if (view.byteLength - at < batchHeaderBytes || view.getUint32(at, true) !== batchMagic) return false;
    if (view.getUint32(at + 52, true) !== checksum(bytesOf(view, at, at + 52), seed)) return false;
    this.bodyBytes = view.getUint32(at + 4, true);
    this.first = getU64(view, at + 8);
    this.timeMs = getU64(view, at + 16);
    this.count = view.getUint32(at + 24, true);
    this.generation = view.getUint32(at + 28, true);
    this.term = view.getUint32(at + 32, true);
    this.kind = view.getUint8(at + 36);
    this.flags = view.getUint16(at + 38, true);
    this.unsynced = view.getUint32(at + 40, true);
    this.bodyChecksum = view.getUint32(at + 48, true);
    return this.bodyBytes <= bodyBytesMax;
  }
}

/** Size of a batch in the file, including header and padding. */
export function paddedBytes(bodyBytes: number): number {
  return Math.ceil((batchHeaderBytes + bodyBytes) / batchAlignment) * batchAlignment;
}

/** Rounds an offset up to the next one at which a batch may begin. */
export function alignedAt(at: number): number {
  return Math.ceil(at / batchAlignment) * batchAlignment;
}

/** Writes an integer up to 2^53 - 1 in eight bytes. */
export function setU64(view: DataView, at: number, value: number): void {
  view.setUint32(at, value >>> 0, true);
  view.setUint32(at + 4, Math.floor(value / 0x1_0000_0000), true);
}

/** Reads an integer that `setU64` has written. */
export function getU64(view: DataView, at: number): number {
  return view.getUint32(at + 4, true) * 0x1_0000_0000 + view.getUint32(at, true);
}

function bytesOf(view: DataView, start: number, end: number): Uint8Array {
  return new Uint8Array(view.buffer, view.byteOffset + start, end - start);
}

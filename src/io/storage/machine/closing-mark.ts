import { BatchHeader, batchHeaderBytes, batchKinds, type Checksum, getU64, setU64 } from './layout.ts';

/**
 * A closing mark at the end of a log states that everything before it is synced, so the next open need not scan the
 * last segment. It is written when a log is closed or has been idle for a while. Later records are appended after it.
 */

/** Size of a closing mark. */
export const closingBytes: number = batchHeaderBytes + 8;

/**
 * The state of the log that a closing mark records: its oldest sequence (`first`), the sequence of the next record, its
 * generation, and the latest leader term and timestamp.
 */
export interface Closing {
  readonly first: number;
  readonly next: number;
  readonly generation: number;
  readonly term: number;
  readonly timeMs: number;
}

/** Encodes a closing mark for the segment with this checksum seed. */
export function encodeClosing(closing: Closing, seed: number, checksum: Checksum): Uint8Array {
  const bytes = new Uint8Array(closingBytes);
  const view = new DataView(bytes.buffer);
  // The mark is a batch without records. Its header's `first` field holds the next sequence, so the log's oldest
  // sequence goes into the body.
  setU64(view, batchHeaderBytes, closing.first);
  const header = new BatchHeader();
  header.kind = batchKinds.closed;
  header.bodyBytes = closingBytes - batchHeaderBytes;
  header.first = closing.next;
  header.generation = closing.generation;
  header.term = closing.term;
  header.timeMs = closing.timeMs;
  header.bodyChecksum = checksum(bytes.subarray(batchHeaderBytes));
  header.write(view, 0, seed, checksum);
  return bytes;
}

/** Decodes the last bytes of a segment. Returns `undefined` if they are not a valid closing mark. */
export function readClosing(bytes: Uint8Array, seed: number, checksum: Checksum): Closing | undefined {
  if (bytes.length !== closingBytes) return undefined;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const header = new BatchHeader();
  const isMark = header.read(view, 0, seed, checksum) && header.kind === batchKinds.closed;
  if (!isMark || checksum(bytes.subarray(batchHeaderBytes)) !== header.bodyChecksum) return undefined;
  return {
    first: getU64(view, batchHeaderBytes),
    next: header.first,
    generation: header.generation,
    term: header.term,
    timeMs: header.timeMs,
  };
}

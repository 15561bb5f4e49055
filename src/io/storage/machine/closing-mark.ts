import { BatchHeader, batchHeaderBytes, batchKinds, type Checksum, getU64, setU64 } from './layout.js';

/**
 * A mark at the end of a log says that everything before it is synced. It is written when a log is closed, and when nothing came for a while, so that the
 * next opening need not read the last segment. The log goes on behind it.
 */

/** Bytes of a mark. */
export const closingBytes: number = batchHeaderBytes + 8;

/** What a mark says. */
export interface Closing {
  readonly first: number;
  readonly next: number;
  readonly life: number;
  readonly term: number;
  readonly timeMs: number;
}

/** Returns the mark for the end of a segment. */
export function encodeClosing(closing: Closing, seed: number, checksum: Checksum): Uint8Array {
  const bytes = new Uint8Array(closingBytes);
  const view = new DataView(bytes.buffer);
  setU64(view, batchHeaderBytes, closing.first);
  const header = new BatchHeader();
  header.kind = batchKinds.closed;
  header.bodyBytes = closingBytes - batchHeaderBytes;
  header.first = closing.next;
  header.life = closing.life;
  header.term = closing.term;
  header.timeMs = closing.timeMs;
  header.bodyChecksum = checksum(bytes.subarray(batchHeaderBytes));
  header.write(view, 0, seed, checksum);
  return bytes;
}

/** Reads the last bytes of a segment; `undefined` when they are no mark. */
export function readClosing(bytes: Uint8Array, seed: number, checksum: Checksum): Closing | undefined {
  if (bytes.length !== closingBytes) return undefined;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const header = new BatchHeader();
  const isMark = header.read(view, 0, seed, checksum) && header.kind === batchKinds.closed;
  if (!isMark || checksum(bytes.subarray(batchHeaderBytes)) !== header.bodyChecksum) return undefined;
  return {
    first: getU64(view, batchHeaderBytes),
    next: header.first,
    life: header.life,
    term: header.term,
    timeMs: header.timeMs,
  };
}

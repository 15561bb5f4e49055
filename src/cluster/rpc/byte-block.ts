import { emptyBytes } from '../../base/bytes.ts';

/**
 * Longest value that is copied into a shared block. Longer values get their own allocation, so that a block holds
 * several values and little of it is wasted.
 */
export const sharedBytesMax = 1024;

const blockBytes = 8192;

/**
 * Bump allocator for short copies of RPC payloads, which share blocks of memory. A separate `Uint8Array` above 64 bytes
 * is allocated outside the heap, which takes 1.2 us instead of 0.13 us and adds work for the garbage collector.
 */
export class ByteBlock {
  #bytes = emptyBytes;
  #buffer: ArrayBufferLike = emptyBytes.buffer;
  /** Bytes of the current block that are taken. */
  used: number = 0;

  /** Reserves `byteCount` bytes, at most `sharedBytesMax`, and returns their offset. May start a new block. */
  reserve(byteCount: number): number {
    if (this.used + byteCount > blockBytes || this.#bytes.length === 0) {
      this.#bytes = new Uint8Array(blockBytes);
      this.#buffer = this.#bytes.buffer;
      this.used = 0;
    }
    this.used += byteCount;
    return this.used - byteCount;
  }

  /**
   * Copies `source` from `start` to `end`, and returns the offset of the copy in the block. As far as the block has
   * space, it also copies the following bytes up to `readAheadEnd`, so that the caller needs no further copy for the
   * values in them.
   */
  add(source: Uint8Array, start: number, end: number, readAheadEnd: number): number {
    const at = this.reserve(end - start);
    const copiedEnd = Math.min(readAheadEnd, start + blockBytes - at);
    // Constructing a view takes 30 ns, which is faster than `subarray`.
    this.#bytes.set(new Uint8Array(source.buffer, source.byteOffset + start, copiedEnd - start), at);
    this.used = at + copiedEnd - start;
    return at;
  }

  view(at: number, length: number): Uint8Array {
    return new Uint8Array(this.#buffer, at, length);
  }
}

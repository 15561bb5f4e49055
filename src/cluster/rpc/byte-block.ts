import { emptyBytes } from '../../base/bytes.js';

/** Longer values get memory of their own, so that a block holds several values and little of it is wasted. */
export const sharedBytesMax = 1024;

const blockBytes = 8192;

/**
 * Memory that short copies share. A `Uint8Array` of its own above 64 bytes is allocated outside of the heap, which takes 1.2 us instead of
 * 0.13 us, and more work of the garbage collector.
 */
export class ByteBlock {
  #bytes = emptyBytes;
  #buffer: ArrayBufferLike = emptyBytes.buffer;
  used: number = 0;

  /** Returns the offset of space for at most `sharedBytesMax` bytes. It may begin a new block. */
  reserve(byteCount: number): number {
    if (this.used + byteCount > blockBytes || this.#bytes.length === 0) {
      this.#bytes = new Uint8Array(blockBytes);
      this.#buffer = this.#bytes.buffer;
      this.used = 0;
    }
    this.used += byteCount;
    return this.used - byteCount;
  }

  /** Copies the bytes from `start` to `end`, and on to `wanted` while there is space. Returns their offset in the block. */
  add(source: Uint8Array, start: number, end: number, wanted: number): number {
    const at = this.reserve(end - start);
    const copiedEnd = Math.min(wanted, start + blockBytes - at);
    // A view that is constructed takes 30 ns, `subarray` more.
    this.#bytes.set(new Uint8Array(source.buffer, source.byteOffset + start, copiedEnd - start), at);
    this.used = at + copiedEnd - start;
    return at;
  }

  view(at: number, length: number): Uint8Array {
    return new Uint8Array(this.#buffer, at, length);
  }
}

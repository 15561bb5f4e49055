import { emptyBytes } from '../../../base/bytes.ts';

/** Largest write that is cached. For a larger one, a system call costs less than the copy. */
const writeBytesMax = 0x1_0000;

/**
 * A cache of the last few writes to one file, from which a reader that tails the log is served without a system call.
 */
export class RecentBytes {
  #bytes: Uint8Array = emptyBytes;
  /** The cache holds the file's bytes from offset `#start` to `#end`. */
  #start = 0;
  #end = 0;

  /** Copies parts that were written at offset `at` into the cache. */
  add(at: number, parts: readonly Uint8Array[]): void {
    const length = parts.reduce((sum, part) => sum + part.length, 0);
    if (length > writeBytesMax) return;
    // Restart the cache at this write if it is not contiguous with the cached bytes or does not fit. The buffer grows
    // to hold several writes of this size.
    if (at !== this.#end || at + length - this.#start > this.#bytes.length) {
      if (this.#bytes.length < 4 * length) this.#bytes = new Uint8Array(Math.min(8 * length, 4 * writeBytesMax));
      this.#start = at;
      this.#end = at;
    }
    for (const part of parts) {
      this.#bytes.set(part, this.#end - this.#start);
      this.#end += part.length;
    }
  }

  /** Returns a copy of a range of the file, if all of it is cached. */
  find(at: number, length: number): Uint8Array | undefined {
    if (at < this.#start || at + length > this.#end) return undefined;
    return this.#bytes.slice(at - this.#start, at - this.#start + length);
  }
}

import { emptyBytes } from '../../../base/bytes.js';

/** For a longer write, a call of the system costs less than the copy. */
const writeBytesMax = 0x1_0000;

/** The last few writes to one file. A reader that follows the end of a log gets them without a call of the system. */
export class RecentBytes {
  #bytes: Uint8Array = emptyBytes;
  /** The part of the file that is here. */
  #start = 0;
  #end = 0;

  /** The parts were written from the place `at`. They are copied. */
  add(at: number, parts: readonly Uint8Array[]): void {
    const length = parts.reduce((sum, part) => sum + part.length, 0);
    if (length > writeBytesMax) return;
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

  /** A copy of this part of the file, if all of it is here. */
  find(at: number, length: number): Uint8Array | undefined {
    if (at < this.#start || at + length > this.#end) return undefined;
    return this.#bytes.slice(at - this.#start, at - this.#start + length);
  }
}

import type { ByteReader } from './bytes.ts';

/**
 * Reads a string that is usually the same as the previous one, such as a method name. A repeated short ASCII string is
 * returned without allocating.
 */
export class RepeatedStringReader {
  #last = '';

  /**
   * Reads a length-prefixed UTF-8 string of at most `maxBytes`, and advances `reader`. `bytes` must be the buffer that
   * `reader` reads.
   */
  read(reader: ByteReader, bytes: Uint8Array, maxBytes: number): string {
    if (!this.#matchesLastAt(bytes, reader.offset)) return (this.#last = reader.text(maxBytes));
    reader.skip(this.#last.length + 1);
    return this.#last;
  }

  #matchesLastAt(bytes: Uint8Array, offset: number): boolean {
    const last = this.#last;
    // Only a string below 128 bytes has a one-byte length prefix.
    if (last.length >= 0x80 || bytes[offset] !== last.length) return false;
    for (let index = 0; index < last.length; index += 1) {
      const unit = last.charCodeAt(index);
      if (unit >= 0x80 || bytes[offset + 1 + index] !== unit) return false;
    }
    return true;
  }
}

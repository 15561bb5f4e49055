import type { ByteReader } from './bytes.js';

/** Reads a text that is usually the same as last time, such as the name of a method. It then creates no new string. */
export class RepeatedText {
  #last = '';

  /** Like `reader.text`. `bytes` are those of the reader. */
  read(reader: ByteReader, bytes: Uint8Array, maxBytes: number): string {
    if (!this.#isAt(bytes, reader.offset)) return (this.#last = reader.text(maxBytes));
    reader.skip(this.#last.length + 1);
    return this.#last;
  }

  #isAt(bytes: Uint8Array, offset: number): boolean {
    const last = this.#last;
    if (last.length >= 0x80 || bytes[offset] !== last.length) return false;
    for (let index = 0; index < last.length; index += 1) {
      const unit = last.charCodeAt(index);
      if (unit >= 0x80 || bytes[offset + 1 + index] !== unit) return false;
    }
    return true;
  }
}

import { ByteWriter } from './bytes.js';

/** Memory for short-lived messages. Many share one buffer, because a buffer of its own costs more than writing a small message. */
export class BytePool {
  #writer = new ByteWriter(0);
  #start = 0;

  /** Begins a message. No other message may begin before `end`. */
  begin(expectedBytes: number): ByteWriter {
    if (this.#writer.length + expectedBytes > this.#writer.buffer.length) {
      this.#writer = new ByteWriter(Math.max(bufferBytes, expectedBytes));
    }
    this.#start = this.#writer.length;
    return this.#writer;
  }

  /** The message. Its bytes never change. */
  end(): Uint8Array {
    const { buffer, length } = this.#writer;
    if (buffer.length > bufferBytes) this.#writer = new ByteWriter(0);
    return buffer.subarray(this.#start, length);
  }

  copy(source: Uint8Array, start: number, end: number): Uint8Array {
    this.begin(end - start).range(source, start, end);
    return this.end();
  }
}

const bufferBytes = 16_384;

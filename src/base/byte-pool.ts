import { ByteWriter } from './bytes.ts';

/**
 * An arena for short-lived messages. Many share one buffer, because allocating a buffer costs more than writing a small
 * message.
 */
export class BytePool {
  #writer = new ByteWriter(0);
  /** Offset in the writer's buffer at which the current message begins. */
  #start = 0;
  /**
   * The writer's buffer as of the last `end`. Its `ArrayBuffer` is cached in `#arrayBuffer`, because creating a view
   * from that is faster than `subarray`.
   */
  #bytes = this.#writer.buffer;
  #arrayBuffer = this.#bytes.buffer;

  /** Begins a message. No other message may begin before `end`. */
  begin(expectedBytes: number): ByteWriter {
    if (this.#writer.length + expectedBytes > this.#writer.buffer.length) {
      this.#writer = new ByteWriter(Math.max(bufferBytes, expectedBytes));
    }
    this.#start = this.#writer.length;
    return this.#writer;
  }

  /** Ends the message and returns it. Its bytes never change. */
  end(): Uint8Array {
    const { buffer, length } = this.#writer;
    // An oversized buffer is not reused, so that it can be freed together with its message.
    if (buffer.length > bufferBytes) this.#writer = new ByteWriter(0);
    if (buffer !== this.#bytes) {
      this.#bytes = buffer;
      this.#arrayBuffer = buffer.buffer;
    }
    return new Uint8Array(this.#arrayBuffer, this.#start, length - this.#start);
  }

  /** Copies a range of `source` into the pool, and returns the copy. */
  copy(source: Uint8Array, start: number, end: number): Uint8Array {
    const writer = this.begin(end - start);
    // For a few bytes, a loop is faster than the bulk copy, which creates a subarray.
    if (end - start > 32) writer.range(source, start, end);
    else for (let at = start; at < end; at += 1) writer.u8(source[at] ?? 0);
    return this.end();
  }
}

const bufferBytes = 16_384;

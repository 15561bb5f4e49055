import { must } from '../../base/assert.ts';

/** A FIFO queue of bytes. It holds references to the pushed arrays, and one read can span several of them. */
export class ByteQueue {
  #chunks: Uint8Array[] = [];
  /** Index of the first chunk with unread bytes. `#offset` is the read position in that chunk. */
  #head = 0;
  #offset = 0;
  #length = 0;

  /** Bytes in the queue. */
  get length(): number {
    return this.#length;
  }

  push(bytes: Uint8Array): void {
    if (bytes.length === 0) return;
    this.#chunks.push(bytes);
    this.#length += bytes.length;
  }

  /** Moves the first `count` bytes to the start of `target`. The queue MUST hold at least that many. */
  takeInto(target: Uint8Array, count: number): void {
    let copied = 0;
    while (copied < count) {
      const chunk = must(this.#chunks[this.#head], 'the queue has as many bytes as are taken');
      const part = Math.min(chunk.length - this.#offset, count - copied);
      // Avoid `subarray` where possible: a view of a short array makes V8 move it off the heap, which costs far more
      // than the copy.
      target.set(part === chunk.length ? chunk : chunk.subarray(this.#offset, this.#offset + part), copied);
      copied += part;
      this.#offset += part;
      if (this.#offset === chunk.length) this.#dropHead();
    }
    this.#length -= count;
  }

  clear(): void {
    this.#chunks = [];
    this.#head = 0;
    this.#offset = 0;
    this.#length = 0;
  }

  #dropHead(): void {
    this.#head += 1;
    this.#offset = 0;
    if (this.#head === this.#chunks.length) {
      this.#chunks = [];
      this.#head = 0;
    } else if (this.#head >= 1024 && this.#head * 2 > this.#chunks.length) {
      // Drop consumed chunks only occasionally, because this copies the rest of the array.
      this.#chunks = this.#chunks.slice(this.#head);
      this.#head = 0;
    }
  }
}

import { emptyBytes } from '../../../../base/bytes.ts';

/**
 * A contiguous byte queue: bytes are appended at the end and dropped from the start. It holds no memory while it is
 * empty.
 */
export class ByteWindow {
  #buffer = emptyBytes;
  #start = 0;
  #end = 0;

  get length(): number {
    return this.#end - this.#start;
  }

  /** Returns the queued bytes without copying. Later calls never overwrite them. */
  view(): Uint8Array {
    return this.#buffer.subarray(this.#start, this.#end);
  }

  add(bytes: Uint8Array): void {
    if (this.#end + bytes.length > this.#buffer.length) {
      const existing = this.view();
      this.#buffer = new Uint8Array(2 * existing.length + bytes.length);
      this.#buffer.set(existing);
      this.#start = 0;
      this.#end = existing.length;
    }
    this.#buffer.set(bytes, this.#end);
    this.#end += bytes.length;
  }

  drop(count: number): void {
    this.#start += count;
    if (this.#start < this.#end) return;
    this.#buffer = emptyBytes;
    this.#start = 0;
    this.#end = 0;
  }
}

/** Concatenates two arrays into a new one. */
export function joinBytes(first: Uint8Array, second: Uint8Array): Uint8Array {
  const joined = new Uint8Array(first.length + second.length);
  joined.set(first);
  joined.set(second, first.length);
  return joined;
}

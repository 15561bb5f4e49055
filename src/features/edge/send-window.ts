/** Maximum number of bytes in flight to the hub. With a round trip of 200 ms, this allows 20 MB/s. */
const windowBytes = 4 * 1024 * 1024;

/**
 * Flow control for the stream records that an edge sends to its hub. It limits the bytes that were sent but are not yet
 * stored there. A part is one message with a range of records. An empty window admits a part of any size.
 */
export class SendWindow {
  readonly #parts: { readonly next: number; readonly bytes: number }[] = [];
  #bytes = 0;
  #isClosed = false;
  #wake: () => void = () => undefined;

  get isEmpty(): boolean {
    return this.#parts.length === 0;
  }

  /**
   * Waits for capacity, and reserves it for a part that ends before the sequence `next`. Resolves with false after
   * `close`. Calls must not overlap.
   */
  async reserve(next: number, bytes: number): Promise<boolean> {
    while (!this.#isClosed && this.#bytes > 0 && this.#bytes + bytes > windowBytes) {
      await this.#waitForChange();
    }
    if (this.#isClosed) return false;
    this.#parts.push({ next, bytes });
    this.#bytes += bytes;
    return true;
  }

  /** Waits until every part is stored. Resolves with false after `close`. Must not overlap with `reserve`. */
  async waitUntilEmpty(): Promise<boolean> {
    while (!this.#isClosed && !this.isEmpty) await this.#waitForChange();
    return !this.#isClosed;
  }

  /** Acknowledges all records before a position. Returns the size of the parts that this completes. */
  acknowledge(position: number): number {
    let bytes = 0;
    for (let part = this.#parts[0]; part !== undefined && part.next <= position; part = this.#parts[0]) {
      this.#parts.shift();
      bytes += part.bytes;
    }
    this.#bytes -= bytes;
    if (bytes > 0) this.#wake();
    return bytes;
  }

  close(): void {
    this.#isClosed = true;
    this.#wake();
  }

  #waitForChange(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }
}

/** Bytes that may be on their way to the hub: at 200 ms there and back, 20 MB/s. */
const windowBytes = 4 * 1024 * 1024;

/** Limits the bytes that were sent and that the other side has not stored. One part always goes, whatever its size. */
export class SendWindow {
  readonly #parts: { readonly next: number; readonly bytes: number }[] = [];
  #bytes = 0;
  #isClosed = false;
  #wake: () => void = () => undefined;

  get isEmpty(): boolean {
    return this.#parts.length === 0;
  }

  /** Waits for capacity, and takes it for a part that ends before the sequence `next`. Resolves with false after `close`. One call at a time. */
  async enter(next: number, bytes: number): Promise<boolean> {
    while (!this.#isClosed && this.#bytes > 0 && this.#bytes + bytes > windowBytes) {
      await this.#changed();
    }
    if (this.#isClosed) return false;
    this.#parts.push({ next, bytes });
    this.#bytes += bytes;
    return true;
  }

  /** Waits until every part is stored. Resolves with false after `close`. Not during a call of `enter`. */
  async emptied(): Promise<boolean> {
    while (!this.#isClosed && !this.isEmpty) await this.#changed();
    return !this.#isClosed;
  }

  /** Everything before a position is stored. Returns the bytes of the parts that this completes. */
  leave(position: number): number {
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

  #changed(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }
}

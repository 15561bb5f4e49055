/**
 * Limits the total size of the send buffers of all clients of a node, so that clients that do not read cannot exhaust
 * its memory. These bytes are off-heap, so the limits on heap usage do not see them. Each connection reports its queued
 * bytes through its own `SlowReader`, and above the limit the connections with the most are closed.
 *
 * A *shared chunk* is one array that is queued for several connections, such as a large message with many subscribers.
 * It counts only once toward the total.
 */
export class UnreadBytes {
  readonly #bytesMax: number;
  readonly #onClosed: (bytes: number) => void;
  readonly #accounts = new Set<SlowReader>();
  /** Reference count of each shared chunk: the number of connections that have it queued. */
  readonly #chunks = new Map<Uint8Array, number>();
  #bytes = 0;
  #isClosing = false;

  /**
   * `onClosed` is called for each client that is closed because of the limit, with the bytes that were queued for it.
   */
  constructor(bytesMax: number, onClosed: (bytes: number) => void = () => undefined) {
    this.#bytesMax = bytesMax;
    this.#onClosed = onClosed;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** True if more than half of the capacity is used. A slow client should then be sent only essential data. */
  get isCrowded(): boolean {
    return this.#bytes > this.#bytesMax / 2;
  }

  /**
   * Called by `SlowReader` when its queued bytes change. Above the limit this closes connections, possibly the
   * calling one.
   */
  change(account: SlowReader, addedBytes: number): void {
    this.#bytes += addedBytes;
    if (account.bytes > 0) this.#accounts.add(account);
    else this.#accounts.delete(account);
    if (this.#bytes > this.#bytesMax && !this.#isClosing) this.#closeLargest();
  }

  /**
   * Called by `SlowReader` to change the reference count of a chunk. Returns the change in memory, which is
   * nonzero only for the first and the last reference.
   */
  share(chunk: Uint8Array, change: 1 | -1): number {
    const before = this.#chunks.get(chunk) ?? 0;
    const count = before + change;
    if (count > 0) this.#chunks.set(chunk, count);
    else this.#chunks.delete(chunk);
    return before === 0 || count === 0 ? change * chunk.length : 0;
  }

  /**
   * Called by `SlowReader`. Returns the size of a chunk divided by the number of connections that have it
   * queued.
   */
  partOf(chunk: Uint8Array): number {
    return chunk.length / (this.#chunks.get(chunk) ?? 1);
  }

  /**
   * Closes the connections with the largest buffers. It frees a quarter of the capacity, so that they rarely need
   * sorting.
   */
  #closeLargest(): void {
    this.#isClosing = true;
    try {
      const weighed = Array.from(this.#accounts, (account) => ({ reader: account, weight: account.weigh() }));
      for (const { reader: account } of weighed.toSorted((left, right) => right.weight - left.weight)) {
        if (this.#bytes <= this.#bytesMax * 0.75) return;
        this.#onClosed(account.bytes);
        account.end();
        account.close();
      }
    } finally {
      this.#isClosing = false;
    }
  }
}

/**
 * Counts the queued bytes of one connection toward `UnreadBytes`. `end` MUST be called when the connection closes.
 */
export class SlowReader {
  /**
   * Closes the connection immediately. It can be called during a write to any connection, so it MUST notify its owner
   * asynchronously.
   */
  readonly close: () => void;
  readonly #limit: UnreadBytes;
  readonly #chunks: Uint8Array[] = [];
  #unsharedBytes = 0;
  #chunkBytes = 0;
  #isEnded = false;

  constructor(limit: UnreadBytes, close: () => void) {
    this.#limit = limit;
    this.close = close;
  }

  get bytes(): number {
    return this.#unsharedBytes + this.#chunkBytes;
  }

  /**
   * Returns the memory that is attributed to this connection. A shared chunk counts only proportionally, because
   * closing one of its many connections frees nothing.
   */
  weigh(): number {
    return this.#chunks.reduce((sum, chunk) => sum + this.#limit.partOf(chunk), this.#unsharedBytes);
  }

  /** Sets the number of bytes queued now, excluding the chunks passed to `hold`. */
  count(bytes: number): void {
    const addedBytes = bytes - this.#unsharedBytes;
    if (addedBytes === 0 || this.#isEnded) return;
    this.#unsharedBytes = bytes;
    this.#limit.change(this, addedBytes);
  }

  /** Counts a chunk that may be queued for other connections too. Its memory counts only once in the total. */
  hold(chunk: Uint8Array): void {
    if (this.#isEnded) return;
    this.#chunks.push(chunk);
    this.#chunkBytes += chunk.length;
    this.#limit.change(this, this.#limit.share(chunk, 1));
  }

  /** Releases a chunk passed to `hold`, after it has been sent. */
  release(chunk: Uint8Array): void {
    const at = this.#chunks.indexOf(chunk);
    if (at < 0) return;
    this.#chunks.splice(at, 1);
    this.#chunkBytes -= chunk.length;
    this.#limit.change(this, this.#limit.share(chunk, -1));
  }

  /** Releases all bytes and stops counting. Idempotent. */
  end(): void {
    this.count(0);
    this.#isEnded = true;
    for (const chunk of this.#chunks.slice()) this.release(chunk);
  }
}

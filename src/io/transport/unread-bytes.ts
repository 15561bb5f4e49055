/** The bytes that wait for all clients of a node. They lie outside the heap, so the heap guard does not see them. */
export class UnreadBytes {
  readonly #bytesMax: number;
  readonly #onClosed: (bytes: number) => void;
  readonly #readers = new Set<SlowReader>();
  /** How many readers wait for each chunk. */
  readonly #chunks = new Map<Uint8Array, number>();
  #bytes = 0;
  #isClosing = false;

  /** `onClosed` gets the bytes that have waited for a client that was closed. */
  constructor(bytesMax: number, onClosed: (bytes: number) => void = () => undefined) {
    this.#bytesMax = bytesMax;
    this.#onClosed = onClosed;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Half of the capacity is taken. A client that is behind should get nothing that it can do without. */
  get isCrowded(): boolean {
    return this.#bytes > this.#bytesMax / 2;
  }

  /** For `SlowReader`. Above the limit it closes readers, perhaps this one. */
  change(reader: SlowReader, addedBytes: number): void {
    this.#bytes += addedBytes;
    if (reader.bytes > 0) this.#readers.add(reader);
    else this.#readers.delete(reader);
    if (this.#bytes > this.#bytesMax && !this.#isClosing) this.#closeLargest();
  }

  /** For `SlowReader`. Returns the bytes by which the memory changes: only the first and the last reader of a chunk change it. */
  share(chunk: Uint8Array, change: 1 | -1): number {
    const before = this.#chunks.get(chunk) ?? 0;
    const count = before + change;
    if (count > 0) this.#chunks.set(chunk, count);
    else this.#chunks.delete(chunk);
    return before === 0 || count === 0 ? change * chunk.length : 0;
  }

  /** For `SlowReader`. The bytes of a chunk, divided among its readers. */
  partOf(chunk: Uint8Array): number {
    return chunk.length / (this.#chunks.get(chunk) ?? 1);
  }

  /** It frees a quarter, so that the readers are rarely sorted. */
  #closeLargest(): void {
    this.#isClosing = true;
    try {
      const weighed = Array.from(this.#readers, (reader) => ({ reader, weight: reader.weigh() }));
      for (const { reader } of weighed.toSorted((left, right) => right.weight - left.weight)) {
        if (this.#bytes <= this.#bytesMax * 0.75) return;
        this.#onClosed(reader.bytes);
        reader.end();
        reader.close();
      }
    } finally {
      this.#isClosing = false;
    }
  }
}

/** The part of `UnreadBytes` that waits for one connection. It MUST be ended with the connection. */
export class SlowReader {
  /** Closes the connection at once. It is called during a write to any connection, so it MUST tell its owner later. */
  readonly close: () => void;
  readonly #all: UnreadBytes;
  readonly #chunks: Uint8Array[] = [];
  #ownBytes = 0;
  #chunkBytes = 0;
  #isEnded = false;

  constructor(all: UnreadBytes, close: () => void) {
    this.#all = all;
    this.close = close;
  }

  get bytes(): number {
    return this.#ownBytes + this.#chunkBytes;
  }

  /** Its part of the memory. To close one of many readers of a chunk frees nothing, so each has only a part of it. */
  weigh(): number {
    return this.#chunks.reduce((sum, chunk) => sum + this.#all.partOf(chunk), this.#ownBytes);
  }

  /** Says how many bytes wait now, without those of `hold`. */
  count(bytes: number): void {
    const addedBytes = bytes - this.#ownBytes;
    if (addedBytes === 0 || this.#isEnded) return;
    this.#ownBytes = bytes;
    this.#all.change(this, addedBytes);
  }

  /** Counts a chunk that may wait for other connections too. It takes its memory only once. */
  hold(chunk: Uint8Array): void {
    if (this.#isEnded) return;
    this.#chunks.push(chunk);
    this.#chunkBytes += chunk.length;
    this.#all.change(this, this.#all.share(chunk, 1));
  }

  /** A chunk of `hold` is sent. */
  release(chunk: Uint8Array): void {
    const at = this.#chunks.indexOf(chunk);
    if (at < 0) return;
    this.#chunks.splice(at, 1);
    this.#chunkBytes -= chunk.length;
    this.#all.change(this, this.#all.share(chunk, -1));
  }

  /** Gives everything back, and counts nothing more. Idempotent. */
  end(): void {
    this.count(0);
    this.#isEnded = true;
    for (const chunk of this.#chunks.slice()) this.release(chunk);
  }
}

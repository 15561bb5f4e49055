/**
 * Skips an oversized packet. Its bytes are discarded as they arrive, except for a prefix that is needed to respond to
 * it.
 */
export class LargePacket {
  readonly #start: Uint8Array;
  #storedBytes = 0;
  #remainingBytes: number;

  /** `size` is the size of the whole packet. */
  constructor(size: number) {
    this.#remainingBytes = size;
    this.#start = new Uint8Array(Math.min(size, startBytesMax));
  }

  get isComplete(): boolean {
    return this.#remainingBytes === 0;
  }

  /** The first bytes of the packet: enough for the topic and the packet identifier of a PUBLISH. */
  get start(): Uint8Array {
    return this.#start;
  }

  /** Consumes input. Returns how many of the bytes belong to this packet. */
  push(bytes: Uint8Array): number {
    const used = Math.min(bytes.length, this.#remainingBytes);
    const stored = Math.min(used, this.#start.length - this.#storedBytes);
    this.#start.set(bytes.subarray(0, stored), this.#storedBytes);
    this.#storedBytes += stored;
    this.#remainingBytes -= used;
    return used;
  }
}

/** Size of the stored prefix. It must hold a topic, which has at most 1,024 characters of up to three bytes each. */
const startBytesMax = 4096;

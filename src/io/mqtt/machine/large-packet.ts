/**
 * Skips an oversized packet. Its bytes are discarded as they arrive, except for a prefix that is needed to respond to
 * it.
 */
export class LargePacket {
  readonly #start: Uint8Array;
  #kept = 0;
  #left: number;

  /** `size` is the size of the whole packet. */
  constructor(size: number) {
    this.#left = size;
    this.#start = new Uint8Array(Math.min(size, startBytesMax));
  }

  get isComplete(): boolean {
    return this.#left === 0;
  }

  /** The first bytes of the packet: enough for the topic and the packet identifier of a PUBLISH. */
  get start(): Uint8Array {
    return this.#start;
  }

  /** Consumes input. Returns how many of the bytes belong to this packet. */
  push(bytes: Uint8Array): number {
    const used = Math.min(bytes.length, this.#left);
    const kept = Math.min(used, this.#start.length - this.#kept);
    this.#start.set(bytes.subarray(0, kept), this.#kept);
    this.#kept += kept;
    this.#left -= used;
    return used;
  }
}

/** Size of the stored prefix. It must hold a topic, which has at most 1,024 characters of up to three bytes each. */
const startBytesMax = 4096;

/** A packet above the size limit. Its bytes are discarded as they arrive; only its beginning is kept, so that it can be answered. */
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

  /** Takes the next bytes of the packet; returns how many of them belong to it. */
  push(bytes: Uint8Array): number {
    const used = Math.min(bytes.length, this.#left);
    const kept = Math.min(used, this.#start.length - this.#kept);
    this.#start.set(bytes.subarray(0, kept), this.#kept);
    this.#kept += kept;
    this.#left -= used;
    return used;
  }
}

/** A topic has at most 1,024 characters of up to three bytes. */
const startBytesMax = 4096;

import type { MonotonicMs } from '../../../core/clock.js';

/** Limits the packets and bytes that one client sends. A client that was quiet may send the amount of one second at once. */
export class RateLimit {
  readonly #packetMs: number;
  readonly #byteMs: number;
  /** When the packets and the bytes so far are paid for. */
  #packetsPaidAt = Number.NEGATIVE_INFINITY;
  #bytesPaidAt = Number.NEGATIVE_INFINITY;

  /** A rate of 0 is no limit. */
  constructor(packetsPerSecond: number, bytesPerSecond: number) {
    this.#packetMs = packetsPerSecond === 0 ? 0 : 1000 / packetsPerSecond;
    this.#byteMs = bytesPerSecond === 0 ? 0 : 1000 / bytesPerSecond;
  }

  /** Counts a packet. Returns how many milliseconds the next one has to wait. */
  take(bytes: number, now: MonotonicMs): number {
    this.#packetsPaidAt = Math.max(this.#packetsPaidAt, now - 1000) + this.#packetMs;
    this.#bytesPaidAt = Math.max(this.#bytesPaidAt, now - 1000) + bytes * this.#byteMs;
    return Math.max(0, this.#packetsPaidAt - now, this.#bytesPaidAt - now);
  }
}

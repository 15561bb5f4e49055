import type { MonotonicMs } from '../../base/clock.js';

/** The last two reads of a link's socket. The bytes of the latest may have waited there since the one before. */
export class SocketReads {
  /** Total bytes up to and including the latest read. */
  bytes = 0;
  /** Total bytes before the latest read. */
  previousBytes = 0;
  /** The time of the read before the latest. */
  previousAt: MonotonicMs;
  #latestAt: MonotonicMs;

  constructor(now: MonotonicMs) {
    this.previousAt = now;
    this.#latestAt = now;
  }

  add(now: MonotonicMs, bytes: number): void {
    this.previousAt = this.#latestAt;
    this.previousBytes = this.bytes;
    this.#latestAt = now;
    this.bytes += bytes;
  }
}

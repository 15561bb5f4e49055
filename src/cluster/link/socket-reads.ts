import { after, type MonotonicMs } from '../../base/clock.ts';

/** A read of this size may have left bytes behind. It is the size of a full TLS record, the smallest buffer on the way. */
const fullReadBytesMin = 16 * 1024;

/**
 * Estimates how long the bytes of a link's latest read have waited in its socket. A *backlog* is a read together with
 * the full reads directly before it. All its bytes may have arrived during the longest pause before one of its reads.
 */
export class SocketReads {
  /** Total bytes up to and including the latest read. */
  bytes = 0;
  /** Total bytes before the backlog. */
  previousBytes = 0;
  /**
   * The time of the latest read minus the longest pause. The start of the backlog would not do, because on a link whose
   * reads are always full every call would then seem to have expired.
   */
  previousAt: MonotonicMs;
  #latestAt: MonotonicMs;
  #wasFull = false;

  constructor(now: MonotonicMs) {
    this.previousAt = now;
    this.#latestAt = now;
  }

  add(now: MonotonicMs, bytes: number): void {
    if (this.#wasFull) {
      this.previousAt = after(now, -Math.max(now - this.#latestAt, this.#latestAt - this.previousAt));
    } else {
      this.previousAt = this.#latestAt;
      this.previousBytes = this.bytes;
    }
    this.#wasFull = bytes >= fullReadBytesMin;
    this.#latestAt = now;
    this.bytes += bytes;
  }
}

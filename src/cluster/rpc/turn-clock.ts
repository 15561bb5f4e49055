import type { Clock, MonotonicMs } from '../../base/clock.js';

/**
 * A cached clock for RPC calls. Reading the real clock takes at least 66 ns, and one chunk from a socket can start many
 * calls within microseconds. So one reading (a value of the real clock) is reused, at most `usesMax` times. The first
 * reading queues a microtask that clears the cache; the time until then is called a run.
 *
 * If the program does long work between two calls of a run, the reading is stale for the second, whose deadline would
 * then come too early. `staleMs` later reports by how much.
 */
export class TurnClock {
  readonly #clock: Clock;
  #at: MonotonicMs;
  #runAt = 0;
  /** Remaining uses of the cached reading `#at`. At 0, the next `now` reads the real clock. */
  #usesLeft = 0;
  #readings = 0;
  /** True while the microtask that invalidates the reading is queued. */
  #isInvalidationQueued = false;
  /** Ring buffer of the last `staleMax` readings that became stale. `#staleBy` has by how much, at the same index. */
  readonly #staleAt: number[] = [];
  readonly #staleBy: number[] = [];
  #staleNext = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#at = clock.now();
  }

  /** The time of the current reading. It never goes back and is never later than the real time. */
  now(): MonotonicMs {
    if (this.#usesLeft === 0) return this.#read();
    this.#usesLeft -= 1;
    return this.#at;
  }

  /** The last reading, however old it is. */
  get last(): MonotonicMs {
    return this.#at;
  }

  /** Time from the first reading of this run of microtasks to the latest one. */
  get runMs(): number {
    return this.#at - this.#runAt;
  }

  /** Sequence number of the current reading, or 0 if the next `now` takes a new one. */
  get reading(): number {
    return this.#usesLeft === 0 ? 0 : this.#readings;
  }

  /**
   * By how many milliseconds a deadline computed from the reading `at` may be too early. 0 if that is below
   * `staleMsMin`, or the reading is no longer in the ring.
   */
  staleMs(at: number): number {
    // Sums of times have rounding errors, which are much smaller than this.
    const index = this.#staleAt.findIndex((known) => Math.abs(known - at) < 0.001);
    return this.#staleBy[index] ?? 0;
  }

  #read(): MonotonicMs {
    const now = this.#clock.now();
    if (this.#isInvalidationQueued) this.#recordIfStale(now);
    this.#at = now;
    this.#usesLeft = usesMax;
    this.#readings += 1;
    if (!this.#isInvalidationQueued) {
      this.#isInvalidationQueued = true;
      this.#runAt = now;
      void settled.then(this.#invalidate);
    }
    return this.#at;
  }

  readonly #invalidate = (): void => {
    this.#isInvalidationQueued = false;
    this.#usesLeft = 0;
    this.#recordIfStale(this.#clock.now());
  };

  #recordIfStale(now: MonotonicMs): void {
    const staleMs = now - this.#at;
    if (staleMs < staleMsMin) return;
    this.#staleAt[this.#staleNext] = this.#at;
    this.#staleBy[this.#staleNext] = staleMs;
    this.#staleNext = (this.#staleNext + 1) % staleMax;
  }
}

const usesMax = 15;
const settled = Promise.resolve();

/** Smallest staleness that is recorded. It equals the precision of the timer wheel for deadlines. */
const staleMsMin = 10;
/** Size of the ring of stale readings. At 10 ms or more each, they cover more than the default timeout of 10 s. */
const staleMax = 1024;

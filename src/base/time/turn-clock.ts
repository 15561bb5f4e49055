import type { Clock, MonotonicMs } from '../clock.ts';

/**
 * A cached clock for hot paths. Reading the real clock takes at least 66 ns, and one chunk from a socket can start many
 * calls within microseconds. So one reading (a value of the real clock) is reused, at most `usesMax` times. The first
 * reading queues a microtask that clears the cache. The uninterrupted work until that microtask is called a run.
 *
 * A reading can become stale within a run. If the program makes a call, computes for 300 ms and makes another, the
 * second call gets the time of the first, and would reach its deadline 300 ms early. Stale readings are therefore
 * recorded, and a call whose deadline expires checks `staleMs` and waits that much longer.
 */
export class TurnClock {
  readonly #clock: Clock;
  #cachedNow: MonotonicMs;
  #runStartedAt = 0;
  /** Remaining uses of the cached reading `#cachedNow`. At 0, the next `now` reads the real clock. */
  #usesLeft = 0;
  #readingCount = 0;
  /** True while the microtask that invalidates the reading is queued. */
  #isInvalidationQueued = false;
  /**
   * Ring buffer of the last `staleReadingsMax` readings that became stale. `#staleByMs` has by how much, at the same
   * index.
   */
  readonly #staleReadings: number[] = [];
  readonly #staleByMs: number[] = [];
  #nextStaleIndex = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#cachedNow = clock.now();
  }

  /** The time of the current reading. It never goes back and is never later than the real time. */
  now(): MonotonicMs {
    if (this.#usesLeft === 0) return this.#read();
    this.#usesLeft -= 1;
    return this.#cachedNow;
  }

  /** The last reading, however old it is. */
  get last(): MonotonicMs {
    return this.#cachedNow;
  }

  /** How long the current run has lasted, up to its latest reading. */
  get runMs(): number {
    return this.#cachedNow - this.#runStartedAt;
  }

  /** Sequence number of the current reading, or 0 if the next `now` takes a new one. */
  get reading(): number {
    return this.#usesLeft === 0 ? 0 : this.#readingCount;
  }

  /**
   * By how many milliseconds a deadline computed from the reading `readingMs` may be too early. 0 if that is below
   * `staleMsMin`, or the reading is no longer in the ring.
   */
  staleMs(readingMs: number): number {
    // Callers may compute the reading back from a deadline, so allow for floating-point rounding.
    const index = this.#staleReadings.findIndex((reading) => Math.abs(reading - readingMs) < 0.001);
    return this.#staleByMs[index] ?? 0;
  }

  #read(): MonotonicMs {
    const now = this.#clock.now();
    if (this.#isInvalidationQueued) this.#recordIfStale(now);
    this.#cachedNow = now;
    this.#usesLeft = usesMax;
    this.#readingCount += 1;
    if (!this.#isInvalidationQueued) {
      this.#isInvalidationQueued = true;
      this.#runStartedAt = now;
      void resolvedPromise.then(this.#invalidate);
    }
    return this.#cachedNow;
  }

  readonly #invalidate = (): void => {
    this.#isInvalidationQueued = false;
    this.#usesLeft = 0;
    this.#recordIfStale(this.#clock.now());
  };

  #recordIfStale(now: MonotonicMs): void {
    const staleMs = now - this.#cachedNow;
    if (staleMs < staleMsMin) return;
    this.#staleReadings[this.#nextStaleIndex] = this.#cachedNow;
    this.#staleByMs[this.#nextStaleIndex] = staleMs;
    this.#nextStaleIndex = (this.#nextStaleIndex + 1) % staleReadingsMax;
  }
}

const usesMax = 15;
const resolvedPromise = Promise.resolve();

/** Smallest staleness that is recorded. It equals the precision of the timer wheel for deadlines. */
const staleMsMin = 10;
/** Size of the ring of stale readings. At 10 ms or more each, they cover more than the default timeout of 10 s. */
const staleReadingsMax = 1024;

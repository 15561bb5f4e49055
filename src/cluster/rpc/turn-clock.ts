import type { Clock, MonotonicMs } from '../../base/clock.js';

/**
 * A cached clock for calls. Reading the real clock takes at least 66 ns, and many calls begin within microseconds, after the same received
 * bytes. So one reading is used until the current run of promise callbacks ends, but at most `usesMax` times. When the program
 * does long work between two calls of a run, the reading is too old for the second: `staleMs` then says by how much.
 */
export class TurnClock {
  readonly #clock: Clock;
  #at: MonotonicMs;
  #runAt = 0;
  #left = 0;
  #readings = 0;
  #isForgetDue = false;
  /** The last `staleMax` readings that became too old, and by how much: a ring. */
  readonly #staleAt: number[] = [];
  readonly #staleBy: number[] = [];
  #staleNext = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#at = clock.now();
  }

  /** The time of the current reading. It never goes back and is never later than the real time. */
  now(): MonotonicMs {
    if (this.#left === 0) return this.#read();
    this.#left -= 1;
    return this.#at;
  }

  /** The last reading, however old it is. */
  get last(): MonotonicMs {
    return this.#at;
  }

  /** The time from the first reading of this run of promise callbacks to the last one. */
  get runMs(): number {
    return this.#at - this.#runAt;
  }

  /** The number of the current reading, or 0 when the next `now` makes a new one. */
  get reading(): number {
    return this.#left === 0 ? 0 : this.#readings;
  }

  /**
   * The milliseconds by which a deadline may be too early that was counted from the reading `at`. 0 when they are fewer than `staleMsMin`,
   * and for readings that are no longer in the ring.
   */
  staleMs(at: number): number {
    // Sums of times have rounding errors, which are much smaller than this.
    const index = this.#staleAt.findIndex((known) => Math.abs(known - at) < 0.001);
    return this.#staleBy[index] ?? 0;
  }

  #read(): MonotonicMs {
    const now = this.#clock.now();
    if (this.#isForgetDue) this.#note(now);
    this.#at = now;
    this.#left = usesMax;
    this.#readings += 1;
    if (!this.#isForgetDue) {
      this.#isForgetDue = true;
      this.#runAt = now;
      void settled.then(this.#forget);
    }
    return this.#at;
  }

  readonly #forget = (): void => {
    this.#isForgetDue = false;
    this.#left = 0;
    this.#note(this.#clock.now());
  };

  #note(now: MonotonicMs): void {
    const staleMs = now - this.#at;
    if (staleMs < staleMsMin) return;
    this.#staleAt[this.#staleNext] = this.#at;
    this.#staleBy[this.#staleNext] = staleMs;
    this.#staleNext = (this.#staleNext + 1) % staleMax;
  }
}

const usesMax = 15;
const settled = Promise.resolve();

/** The precision of the timer wheel for deadlines. */
const staleMsMin = 10;
/** At 10 ms or more each, these cover more than the default timeout of 10 s. */
const staleMax = 1024;

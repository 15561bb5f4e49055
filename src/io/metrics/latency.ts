import type { Clock, MonotonicMs } from '../../base/clock.ts';
import type { Histogram } from './api.ts';

/** Number of operations per window that are all timed. Further ones are sampled. */
const unsampledMax = 100;
const windowMs = 100;
/** Sampling interval. It is a prime, so that batches of a round size do not always have the same member timed. */
const sampleEvery = 61;

/**
 * Times operations for one series of a histogram in seconds. Two clock reads would be a large share of a local call, so
 * above 1,000 operations per second only a sample is timed. Each sample is weighted for the skipped operations, so that
 * a burst keeps its share of the quantiles.
 */
export class Latency {
  readonly #createHistogram: () => Histogram;
  #histogram: Histogram | undefined;
  #windowEndsAt = -Infinity;
  #unsampledLeft = 0;
  #skipped = 0;

  /**
   * `createHistogram` is called only at the first measurement. A histogram adds many lines to `/metrics`, and most
   * methods of a node are never called, so they should not get one.
   */
  constructor(createHistogram: () => Histogram) {
    this.#createHistogram = createHistogram;
  }

  /**
   * Starts timing an operation, or returns `undefined` if it is not sampled. `approximateNow` only selects the window,
   * so it may be a cached time.
   */
  begin(clock: Clock, approximateNow: MonotonicMs = clock.now()): Timing | undefined {
    if (approximateNow >= this.#windowEndsAt) {
      this.#windowEndsAt = approximateNow + windowMs;
      this.#unsampledLeft = unsampledMax;
    }
    if (this.#unsampledLeft > 0) {
      this.#unsampledLeft -= 1;
      return new Timing(this, clock, 1);
    }
    this.#skipped += 1;
    if (this.#skipped < sampleEvery) return undefined;
    this.#skipped = 0;
    return new Timing(this, clock, sampleEvery);
  }

  /** Counts `count` operations of this duration. */
  record(durationMs: number, count = 1): void {
    const histogram = (this.#histogram ??= this.#createHistogram());
    const seconds = durationMs / 1000;
    if (histogram.observeMany !== undefined) {
      histogram.observeMany(seconds, count);
      return;
    }
    // A program's own histogram has no `observeMany`.
    for (let left = count; left > 0; left -= 1) histogram.observe(seconds);
  }
}

/** One operation that is timed. */
export class Timing {
  readonly #latency: Latency;
  readonly #clock: Clock;
  readonly #begunAt: MonotonicMs;
  /** The number of operations that this measurement stands for, or 0 once it has been recorded. */
  #weight: number;

  constructor(latency: Latency, clock: Clock, weight: number) {
    this.#latency = latency;
    this.#clock = clock;
    this.#weight = weight;
    this.#begunAt = clock.now();
  }

  /** Records the duration. Only the first call counts. */
  end(): void {
    this.#latency.record(this.#clock.now() - this.#begunAt, this.#weight);
    this.#weight = 0;
  }

  /** Calls `end` when `work` settles. Its error is left to the code that awaits it. */
  endAfter(work: Promise<unknown>): void {
    const end = (): void => this.end();
    void work.then(end, end);
  }
}

/**
 * Collects delays during a run at the price of one store each, and makes the HDR histogram afterwards: recording into
 * the histogram itself costs more than a whole call of the fastest contender.
 */
import { build } from 'hdr-histogram-js';

/** Percentiles of one run, in microseconds. */
export interface Percentiles {
  readonly count: number;
  readonly p50us: number;
  readonly p90us: number;
  readonly p99us: number;
  readonly p999us: number;
  readonly maxUs: number;
}

const samplesMax = 2 ** 20;

/**
 * The delays of one run. When the store is full, it drops every second value and halves its sampling rate. Create it
 * once, before the first run: allocating 8 MiB starts a full garbage collection, which would become the p99 of the run.
 */
export class Samples {
  readonly #values = new Float64Array(samplesMax);
  #length = 0;
  #stride: number;
  #skip = 0;

  /** `stride`: takes every n-th delay. */
  constructor(stride = 1) {
    this.#stride = stride;
  }

  /** Says whether the next delay is taken, so that the clock is read only then. */
  due(): boolean {
    if (this.#skip > 0) {
      this.#skip -= 1;
      return false;
    }
    this.#skip = this.#stride - 1;
    return true;
  }

  /** Takes a delay in microseconds. */
  add(delayUs: number): void {
    if (this.#length === samplesMax) this.#thin();
    this.#values[this.#length] = delayUs;
    this.#length += 1;
  }

  /** Forgets everything, for the end of a warm-up or the next run. */
  reset(stride = 1): void {
    this.#length = 0;
    this.#skip = 0;
    this.#stride = stride;
  }

  /** The percentiles, from a histogram with three significant digits. */
  percentiles(): Percentiles {
    const histogram = build({
      lowestDiscernibleValue: 1,
      highestTrackableValue: 120_000_000,
      numberOfSignificantValueDigits: 3,
    });
    for (const value of this.#values.subarray(0, this.#length)) {
      histogram.recordValue(Math.min(Math.max(1, Math.round(value)), 120_000_000));
    }
    const at = (percentile: number): number => (this.#length === 0 ? 0 : histogram.getValueAtPercentile(percentile));
    return {
      count: this.#length,
      p50us: at(50),
      p90us: at(90),
      p99us: at(99),
      p999us: at(99.9),
      maxUs: this.#length === 0 ? 0 : histogram.maxValue,
    };
  }

  #thin(): void {
    for (let index = 0; index < samplesMax / 2; index += 1) {
      this.#values[index] = this.#values[index * 2] ?? 0;
    }
    this.#length = samplesMax / 2;
    this.#stride *= 2;
  }
}

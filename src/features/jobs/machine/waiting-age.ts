import type { JobQueue } from './job-queue.ts';

/** Minimum time between two samples. */
const sampleIntervalMs = 1000;
/** Number of samples above which every second one is dropped. */
const samplesMax = 1000;

/**
 * Estimates how long the oldest waiting run of a job has waited, for the lag that `scalebus status` shows. Runs do not
 * store when they began to wait, so the age counts from when this node first saw the run. Each run has an increasing
 * `order`, and this class samples the highest one over time.
 */
export class WaitingAge {
  /** Each sample records that the runs up to `order` existed at `atMs`. Oldest first. */
  #samples: { readonly order: number; readonly atMs: number }[] = [];

  /**
   * Updates the samples, and returns the age in milliseconds. `waitingOrders` has the orders of the first and the last
   * waiting run, and is undefined if none waits. Must be called about once a second to be accurate.
   */
  measure({ waitingOrders }: Pick<JobQueue, 'waitingOrders'>, nowMs: number): number {
    const [first, last] = waitingOrders ?? [Infinity, -Infinity];
    while ((this.#samples[0]?.order ?? Infinity) < first) this.#samples.shift();
    const newest = this.#samples.at(-1) ?? { order: -Infinity, atMs: -Infinity };
    if (last > newest.order && nowMs >= newest.atMs + sampleIntervalMs) {
      this.#samples.push({ order: last, atMs: nowMs });
    }
    if (this.#samples.length > samplesMax) this.#samples = this.#samples.filter((_mark, index) => index % 2 === 0);
    return nowMs - (this.#samples[0]?.atMs ?? nowMs);
  }
}

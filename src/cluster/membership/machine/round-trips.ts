/** Remembers the latest round trips and derives a ping timeout from their 99th percentile. */
export class RoundTrips {
  #samples: Float32Array | undefined;
  #count = 0;

  add(roundTripMs: number): void {
    this.#samples ??= new Float32Array(samplesMax);
    this.#samples[this.#count % samplesMax] = roundTripMs;
    this.#count += 1;
  }

  /**
   * Returns 1.5 times the 99th percentile, so that hardly any ping needs an indirect probe, clamped to `lowestMs` and
   * `highestMs`. Returns `highestMs` until there are enough samples.
   */
  timeoutMs(lowestMs: number, highestMs: number): number {
    if (this.#samples === undefined || this.#count < samplesMin) return highestMs;
    // Of 100 samples, the second largest is the 99th percentile. With fewer, the largest is used.
    let largest = 0;
    let second = 0;
    const count = Math.min(this.#count, samplesMax);
    for (let index = 0; index < count; index += 1) {
      const sample = this.#samples[index] ?? 0;
      if (sample > largest) {
        second = largest;
        largest = sample;
      } else if (sample > second) {
        second = sample;
      }
    }
    const percentile = count < samplesMax ? largest : second;
    return Math.min(highestMs, Math.max(lowestMs, percentile * 1.5));
  }
}

const samplesMax = 100;
const samplesMin = 10;

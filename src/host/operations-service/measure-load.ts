import type { Clock } from '../../base/clock.ts';
import type { LoadResult } from './operations-contract.ts';

/** A benchmark that repeats one step. */
export interface Load {
  readonly durationMs: number;
  /** Number of steps that run concurrently. */
  readonly concurrency: number;
  /** Number of messages in one step. */
  readonly stepSize: number;
  readonly step: () => Promise<void>;
}

const samplesMax = 20_000;

/** Repeats a step for `durationMs`, after a JIT warm-up of a third of that time. Rejects with the first error. */
export async function measureLoad(clock: Clock, load: Load): Promise<LoadResult> {
  await repeat(clock, { ...load, durationMs: load.durationMs / 3 });
  return repeat(clock, load);
}

async function repeat(clock: Clock, { durationMs, concurrency, stepSize, step }: Load): Promise<LoadResult> {
  const startedAt = clock.now();
  let samples: number[] = [];
  let [count, stride] = [0, 1];
  const work = async (): Promise<void> => {
    do {
      const before = clock.now();
      await step();
      if (count % stride === 0) samples.push(clock.now() - before);
      count += 1;
      // Bound the memory: when the samples are full, keep every second one, and sample half as often from now on.
      if (samples.length >= samplesMax) [samples, stride] = [samples.filter((_, at) => at % 2 === 0), stride * 2];
    } while (clock.now() - startedAt < durationMs);
  };
  await Promise.all(Array.from({ length: concurrency }, work));
  const perSecond = (count * stepSize * 1000) / (clock.now() - startedAt);
  const sorted = Float64Array.from(samples).toSorted();
  const percentile = (fraction: number): number => sorted[Math.ceil(sorted.length * fraction) - 1] ?? 0;
  return { perSecond, medianMs: percentile(0.5), p99Ms: percentile(0.99) };
}

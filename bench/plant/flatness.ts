/** Decides whether the figures of a soak are flat. */
import { median } from '../harness/stats.js';

/** The figures of all nodes together. Live memory is what a full garbage collection leaves, and CPU time is for one report. */
export const sampleFigures = ['live MiB', 'resident MiB', 'open files', 'CPU us'] as const;

type Figure = (typeof sampleFigures)[number];

export type Sample = Readonly<Record<Figure, number>>;

export const sampleCount = 30;
/** The restart comes early, because it would hide a leak if it lay between the samples that are compared. */
export const restartSample = 4;

/** The medians of samples 11 to 16, and of the last six. */
export interface Trend {
  readonly figure: Figure;
  readonly before: number;
  readonly after: number;
  readonly afterMax: number;
  readonly isFlat: boolean;
}

/** Resident memory follows the heap in steps, and CPU time follows the other work of the machine. */
const growthMax: Sample = { 'live MiB': 0.05, 'resident MiB': 0.15, 'open files': 0.01, 'CPU us': 0.2 };

/** Takes `sampleCount` samples. */
export function judgeTrends(samples: readonly Sample[]): Trend[] {
  return sampleFigures.map((figure) => {
    const values = samples.map((sample) => sample[figure]);
    const [before, after] = [median(values.slice(10, 16)), median(values.slice(-6))];
    const afterMax = before * (1 + growthMax[figure]);
    return { figure, before, after, afterMax, isFlat: after <= afterMax };
  });
}

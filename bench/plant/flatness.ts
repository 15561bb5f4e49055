/** Decides whether the figures of a soak are flat. */
import type { Sheet } from '../harness/sheet.ts';
import { median } from '../harness/stats.ts';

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
  readonly growthPercent: number;
  readonly growthPercentMax: number;
  readonly isFlat: boolean;
}

/** Resident memory follows the heap in steps, and CPU time follows the other work of the machine. */
const percentsMax: Sample = { 'live MiB': 5, 'resident MiB': 15, 'open files': 1, 'CPU us': 20 };

/** For the page. */
export const flatnessText = `A figure is flat if it grows from the middle to the end by at most ${percentsMax['live MiB']} % (live memory), ${percentsMax['resident MiB']} % (resident memory), ${percentsMax['open files']} % (open files) or ${percentsMax['CPU us']} % (CPU time), judged before rounding.`;

/** Takes `sampleCount` samples. */
export function judgeTrends(samples: readonly Sample[]): Trend[] {
  return sampleFigures.map((figure) => {
    const values = samples.map((sample) => sample[figure]);
    const [before, after] = [median(values.slice(10, 16)), median(values.slice(-6))];
    const [growthPercent, growthPercentMax] = [(100 * (after - before)) / before, percentsMax[figure]];
    const afterMax = before * (1 + growthPercentMax / 100);
    return {
      figure,
      before,
      after,
      afterMax,
      growthPercent,
      growthPercentMax,
      isFlat: growthPercent <= growthPercentMax,
    };
  });
}

/** Adds the figures of a soak, and a goal for the growth of each. */
export function addTrends(sheet: Sheet, name: string, peer: string, trends: readonly Trend[]): void {
  const figures = trends.flatMap(({ figure, before, after }) => [
    [`${figure}, middle`, before] as const,
    [`${figure}, end`, after] as const,
  ]);
  const notFlat = trends.filter(({ isFlat }) => !isFlat).length;
  sheet.addFigures(name, peer, { ...Object.fromEntries(figures), 'not flat': notFlat }, sampleCount);
  for (const { figure, growthPercent, growthPercentMax } of trends) {
    sheet.addGoal(name, `growth of ${figure}, %`, growthPercent, { atMost: growthPercentMax });
  }
}

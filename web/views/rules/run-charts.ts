import type { ProductModel } from '../../../src/features/devices/api/product.ts';
import type { PastRun } from '../../../src/features/rules/dry-run/past-results.ts';
import { durationToText } from '../../data/format.ts';
import type { Line, Lines } from '../../ui/chart-lines.ts';
import { describeProperty } from '../history/history-series.ts';

interface RunChart {
  readonly title: string;
  readonly note: string;
  readonly unit?: string | undefined;
  readonly data: Lines;
  readonly isFromZero: boolean;
  readonly showsSums?: boolean;
}

/**
 * Builds the charts of a dry run in which an edited rule was replayed over the stored device history. They show the
 * alarms that differ between the `edited` and the `stored` version of the rule, the active alarms of each version, and
 * the range of the properties that the rule reads (`series`).
 *
 * `timesMs` has the start of each period. The charts end at `reachedMs`, where the run may have been cut off, because
 * zeros after that would be misleading.
 */
export function runToCharts(
  { timesMs, periodMs, reachedMs, edited, stored, counts, alarms, series }: PastRun,
  product?: ProductModel,
): RunChart[] {
  const reachedTimesMs = timesMs.filter((ms) => ms < reachedMs);
  const periodNote = `In each period of ${durationToText(periodMs)}.`;
  const toChart = (title: string, lines: readonly Line[], isFromZero = true, note = periodNote): RunChart => ({
    title,
    note,
    isFromZero,
    data: {
      timesMs: reachedTimesMs,
      lines: lines.map(({ name, values }) => ({ name, values: values.slice(0, reachedTimesMs.length) })),
    },
  });
  const differences = (['added', 'removed', 'changed'] as const).map((name): Line => {
    const matchingAlarms = alarms.filter(({ difference }) => difference === name);
    const countFrom = (ms: number): number =>
      matchingAlarms.filter(({ raisedMs }) => raisedMs >= ms && raisedMs < ms + periodMs).length;
    return { name, values: reachedTimesMs.map(countFrom) };
  });
  const differing = counts.added + counts.removed + counts.changed;
  const truncationNote = differing > alarms.length ? ` It counts only ${alarms.length} of ${differing}.` : '';
  const versions = [
    { name: 'edited rule', values: edited.active },
    ...(stored === undefined ? [] : [{ name: 'stored rule', values: stored.active }]),
  ];
  return [
    ...(differing > 0
      ? [{ ...toChart('Added and removed alarms', differences, true, periodNote + truncationNote), showsSums: true }]
      : []),
    ...(differing + counts.same > 0 ? [toChart('Alarms of each version', versions)] : []),
    ...series
      .filter(({ max }) => max.some((value) => value !== null))
      .map(({ property, min, max }) => {
        const lines = [
          { name: 'highest', values: max },
          { name: 'lowest', values: min },
        ];
        const { title, unit } = describeProperty(product ? [product] : [], { device: `${product?.name}/`, property });
        return unit === undefined
          ? toChart(title, lines, false)
          : Object.assign(toChart(`${title} (${unit})`, lines, false), { unit });
      }),
  ];
}

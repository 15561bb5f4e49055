import type { HistoryAggregate, HistoryFill, HistoryValue } from '../api/history-data.ts';

/** Aggregates that add up across periods. Filling a gap from a neighbour would count the same readings twice. */
const additiveAggregates: ReadonlySet<HistoryAggregate> = new Set([
  'count',
  'sum',
  'increase',
  'integral',
  'hoursInState',
]);

/** The aggregates whose leading gaps are filled from the last period before the range. */
export const filledFromBefore: ReadonlySet<HistoryAggregate> = new Set(['min', 'max', 'mean', 'first', 'last']);

/**
 * Applies the `fill` option of a history query in place. `values` has one aggregate for each period, and `null` for a
 * gap, which is a period without readings. With any fill except `empty`, the gaps of `additiveAggregates` become 0.
 * `previous` leaves the gaps before the first value. `linear` only interpolates between two numbers, by the start times
 * of the periods.
 */
export function fillGaps(
  values: (HistoryValue | null)[],
  aggregate: HistoryAggregate,
  fill: HistoryFill,
  startsMs: readonly number[],
): void {
  if (fill === 'empty') return;
  if (fill === 'zero' || additiveAggregates.has(aggregate)) {
    for (let at = 0; at < values.length; at += 1) values[at] ??= 0;
  } else if (fill === 'previous') {
    for (let at = 1; at < values.length; at += 1) values[at] ??= values[at - 1] ?? null;
  } else {
    fillLines(values, startsMs);
  }
}

function fillLines(values: (HistoryValue | null)[], startsMs: readonly number[]): void {
  let left = 0;
  for (let right = 1; right < values.length; right += 1) {
    const from = values[left];
    const to = values[right];
    if (to === null) continue;
    if (isNumeric(from) && isNumeric(to)) {
      const leftMs = startsMs[left] ?? 0;
      const lengthMs = (startsMs[right] ?? 0) - leftMs;
      for (let at = left + 1; at < right; at += 1) {
        values[at] = Number(from) + (Number(to) - Number(from)) * (((startsMs[at] ?? 0) - leftMs) / lengthMs);
      }
    }
    left = right;
  }
}

function isNumeric(value: unknown): value is number | bigint {
  return typeof value === 'number' || typeof value === 'bigint';
}

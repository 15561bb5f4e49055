import type { StoreQuery } from '../history-store.ts';

/**
 * Consecutive periods of equal length, which one statement can group. The range may cover only part of the first and
 * the last period.
 */
export interface Stretch {
  /** Index of the first period in the query's `startsMs`. */
  readonly first: number;
  readonly count: number;
  /** Start of the first period. It can be before `fromMs`. */
  readonly originMs: number;
  /** Length of one period. */
  readonly everyMs: number;
  readonly fromMs: number;
  readonly toMs: number;
}

/**
 * Splits the periods of a query into stretches: wherever their length changes, as it does with daylight saving time,
 * and after `countMax` periods.
 */
export function toStretches(
  { startsMs, fromMs, toMs }: Pick<StoreQuery, 'startsMs' | 'fromMs' | 'toMs'>,
  countMax: number,
): Stretch[] {
  const stretches: Stretch[] = [];
  for (const [index, startMs] of startsMs.entries()) {
    const endMs = Math.min(startsMs[index + 1] ?? toMs, toMs);
    if (endMs <= Math.max(startMs, fromMs)) continue;
    const everyMs = endMs - startMs;
    const current = stretches.at(-1);
    // A period extends the stretch if it has the same length, or if it is shorter only because the range ends.
    if (
      current !== undefined &&
      current.count < countMax &&
      (everyMs === current.everyMs || (endMs === toMs && everyMs < current.everyMs))
    ) {
      stretches[stretches.length - 1] = { ...current, count: current.count + 1, toMs: endMs };
    } else {
      stretches.push({
        first: index,
        count: 1,
        originMs: startMs,
        everyMs,
        fromMs: Math.max(startMs, fromMs),
        toMs: endMs,
      });
    }
  }
  return stretches;
}

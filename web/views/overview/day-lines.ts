/**
 * Computes the lines of the Overview page's charts of the last 24 hours. A *figure* is a cluster-wide total that is
 * sampled once a minute, such as the number of connected devices. `columns` has one array for each figure, oldest value
 * first, with `null` for a minute without a sample.
 */
import type { DayColumns } from '../../../src/console/fleet/fleet-day.ts';
import type { Figure } from '../../../src/console/fleet/fleet-figures.ts';

const minuteMs = 60_000;

/** One value for each minute of a range, oldest first. `undefined` is a gap. */
export type DayLine = readonly (number | undefined)[];

/** Returns the time of an index in a line that has `length` values and ends at `endMs`. */
export function indexToMs(minuteIndex: number, length: number, endMs: number): number {
  return endMs - (length - 1 - minuteIndex) * minuteMs;
}

/** Sums the named figures for each of the last `length` minutes. The sum has a gap wherever one of the figures has. */
export function toDayLine(columns: DayColumns['columns'], names: readonly Figure[], length: number): DayLine {
  return Array.from({ length }, (_, minuteIndex) => {
    const sum = names.reduce((all, name) => all + (columns[name]?.at(minuteIndex - length) ?? Number.NaN), 0);
    return Number.isNaN(sum) ? undefined : sum;
  });
}

/** Returns the number of minutes from the first recorded value to the end. */
export function countMinutes(columns: DayColumns['columns']): number {
  const spans = Object.values(columns).map((values) => {
    const first = values.findIndex((value) => value !== null);
    return first < 0 ? 0 : values.length - first;
  });
  return Math.max(0, ...spans);
}

/** Splits a line into runs that have only values or only gaps. `from` is inclusive, and `to` is exclusive. */
export function toRuns(line: DayLine): readonly { from: number; to: number; isGap: boolean }[] {
  const isGap = (minuteIndex: number): boolean => line[minuteIndex] === undefined;
  const starts = line.flatMap((_, minuteIndex) =>
    minuteIndex === 0 || isGap(minuteIndex) !== isGap(minuteIndex - 1) ? minuteIndex : [],
  );
  return starts.map((from, index) => ({ from, to: starts[index + 1] ?? line.length, isGap: isGap(from) }));
}

/** Returns the minimum and maximum of a line, or `undefined` if it has no values. */
export function findRange(line: DayLine): readonly [low: number, high: number] | undefined {
  const values = line.filter((value) => value !== undefined);
  return values.length === 0 ? undefined : [Math.min(...values), Math.max(...values)];
}

/** Returns a round maximum for the y axis, chosen so that its half is also round. */
export function findAxisMax(high: number): number {
  if (high <= 0) return 2;
  const power = 10 ** Math.floor(Math.log10(high));
  return power * ([2, 4, 6, 8, 10].find((one) => one * power >= 1.05 * high) ?? 12);
}

import type { DayColumns } from '../../../src/console/fleet/fleet-day.js';
import type { Figure } from '../../../src/console/fleet/fleet-figures.js';

const minuteMs = 60_000;

/** The value of each minute of a range, the oldest first. `undefined` is a gap. */
export type DayLine = readonly (number | undefined)[];

/** The time of a place in a line of this length. */
export function placeToMs(place: number, length: number, endMs: number): number {
  return endMs - (length - 1 - place) * minuteMs;
}

/** The sum of some figures in the last minutes. It has a gap where one of them has a gap. */
export function toDayLine(columns: DayColumns['columns'], names: readonly Figure[], length: number): DayLine {
  return Array.from({ length }, (_, place) => {
    const sum = names.reduce((all, name) => all + (columns[name]?.at(place - length) ?? Number.NaN), 0);
    return Number.isNaN(sum) ? undefined : sum;
  });
}

/** The minutes from the first value until the end. */
export function countMinutes(columns: DayColumns['columns']): number {
  const spans = Object.values(columns).map((values) => {
    const first = values.findIndex((value) => value !== null);
    return first < 0 ? 0 : values.length - first;
  });
  return Math.max(0, ...spans);
}

/** The places from which a line has values without a gap, or only gaps, and the place after each run. */
export function toRuns(line: DayLine): readonly { from: number; to: number; isGap: boolean }[] {
  const isGap = (place: number): boolean => line[place] === undefined;
  const starts = line.flatMap((_, place) => (place === 0 || isGap(place) !== isGap(place - 1) ? place : []));
  return starts.map((from, index) => ({ from, to: starts[index + 1] ?? line.length, isGap: isGap(from) }));
}

/** The lowest and the highest value; `undefined` if there is none. */
export function findRange(line: DayLine): readonly [low: number, high: number] | undefined {
  const values = line.filter((value) => value !== undefined);
  return values.length === 0 ? undefined : [Math.min(...values), Math.max(...values)];
}

/** A round number for the top of a chart, whose half is round too. */
export function findTop(high: number): number {
  if (high <= 0) return 2;
  const power = 10 ** Math.floor(Math.log10(high));
  return power * ([2, 4, 6, 8, 10].find((one) => one * power >= 1.05 * high) ?? 12);
}

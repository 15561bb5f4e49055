/**
 * Accumulates the aggregates of a history query, such as the mean or the maximum of each period. A series is one
 * property of one device, or of a group of devices. Most aggregates are computed from summaries, which are the count,
 * sum, extremes, and first and last reading of one device in one period.
 */
import type { HistoryAggregate, HistoryValue } from '../api/history-data.ts';
import type { DeviceSummaries } from '../history-store.ts';
import type { SeriesResults } from './series-results.ts';
import type { Summary } from './summary.ts';

/**
 * The accumulator for one aggregate of one series, with a cell per period. The order in which devices are added only
 * affects the rounding of sums.
 */
export interface AggregateCells {
  /** Adds summaries of a device. Implemented by the aggregates that can be computed from summaries alone. */
  add?(item: DeviceSummaries): void;
  /** Adds results that were computed from the sequence of a device's readings. Implemented by the other aggregates. */
  addResults?(results: SeriesResults): void;
  /** Returns one value per period, with `null` for a gap. */
  finish(): (HistoryValue | null)[];
}

/** The fraction of the readings that lies below each percentile. */
export const percentiles = { median: 0.5, p90: 0.9, p95: 0.95, p99: 0.99 } as const;

const creators: Readonly<Record<HistoryAggregate, (periods: number) => AggregateCells>> = {
  min: (periods) => createExtremes('min', periods),
  max: (periods) => createExtremes('max', periods),
  first: (periods) => createFirstOrLast('first', periods),
  last: (periods) => createFirstOrLast('last', periods),
  count: (periods) => createTotals(periods, ({ count }) => count),
  sum: (periods) => createTotals(periods, sumOf),
  // Every reading has the same weight, even in a group whose devices report at different rates.
  mean: (periods) =>
    createRatios(
      createTotals(periods, sumOf),
      createTotals(periods, ({ numbers }) => numbers),
    ),
  increase: (periods) => createResultTotals(periods, 'increase'),
  timeMean: (periods) => createRatios(createResultTotals(periods, 'integral'), createResultTotals(periods, 'hours')),
  integral: (periods) => createResultTotals(periods, 'integral'),
  hoursInState: (periods) => createResultTotals(periods, 'hoursInState'),
  sumOfLast: (periods) => createResultTotals(periods, 'sumOfLast'),
  median: (periods) => createPercentiles(periods, percentiles.median),
  p90: (periods) => createPercentiles(periods, percentiles.p90),
  p95: (periods) => createPercentiles(periods, percentiles.p95),
  p99: (periods) => createPercentiles(periods, percentiles.p99),
};

/** Creates the empty cells of an aggregate. */
export function createCells(aggregate: HistoryAggregate, periods: number): AggregateCells {
  return creators[aggregate](periods);
}

function createGaps<Value>(periods: number): (Value | null)[] {
  return Array.from<Value | null>({ length: periods }).fill(null);
}

function createExtremes(field: 'min' | 'max', length: number): AggregateCells {
  const cells = createGaps<number | bigint>(length);
  return {
    add({ periods, summaries }) {
      for (const [at, summary] of summaries.entries()) {
        if (summary.numbers === 0) continue;
        const period = periods[at] ?? 0;
        const extreme = cells[period] ?? null;
        const value = summary[field];
        if (extreme === null || (field === 'min' ? value < extreme : value > extreme)) cells[period] = value;
      }
    },
    finish: () => cells,
  };
}

/** Creates the cells of `first` or `last`. Ties in time are broken by device name. */
function createFirstOrLast(field: 'first' | 'last', length: number): AggregateCells {
  const cells = createGaps<HistoryValue>(length);
  const devices = createGaps<string>(length);
  const timesMs = new Float64Array(length);
  return {
    add({ device, periods, summaries }) {
      for (const [at, summary] of summaries.entries()) {
        const period = periods[at] ?? 0;
        const chosenDevice = devices[period] ?? null;
        const chosenMs = timesMs[period] ?? 0;
        const timeMs = field === 'first' ? summary.firstMs : summary.lastMs;
        const isEarlier = timeMs === chosenMs ? device < (chosenDevice ?? '') : timeMs < chosenMs;
        if (chosenDevice !== null && isEarlier !== (field === 'first')) continue;
        cells[period] = summary[field];
        devices[period] = device;
        timesMs[period] = timeMs;
      }
    },
    finish: () => cells,
  };
}

interface NumberCells extends AggregateCells {
  finish(): (number | null)[];
}

/** Returns `undefined` if the summary has no numeric readings, which `numbers` counts. */
function sumOf({ numbers, sum }: Summary): number | undefined {
  return numbers === 0 ? undefined : sum;
}

function createTotals(length: number, amountOf: (summary: Summary) => number | undefined): NumberCells {
  const cells = createGaps<number>(length);
  return {
    add({ periods, summaries }) {
      for (const [at, summary] of summaries.entries()) {
        const period = periods[at] ?? 0;
        const amount = amountOf(summary);
        if (amount !== undefined) cells[period] = (cells[period] ?? 0) + amount;
      }
    },
    finish: () => cells,
  };
}

function createResultTotals(length: number, field: Exclude<keyof SeriesResults, 'numbers'>): NumberCells {
  const cells = createGaps<number>(length);
  return {
    addResults(results) {
      const { periods, amounts } = results[field];
      for (const [at, period] of periods.entries()) {
        // Results can include amounts from before and after the range of the query.
        if (period >= 0 && period < length) cells[period] = (cells[period] ?? 0) + (amounts[at] ?? 0);
      }
    },
    finish: () => cells,
  };
}

/** Creates the cells of a mean, which divides each period's sum by its weight. */
function createRatios(sums: NumberCells, weights: NumberCells): AggregateCells {
  return {
    add(item) {
      sums.add?.(item);
      weights.add?.(item);
    },
    addResults(results) {
      sums.addResults?.(results);
      weights.addResults?.(results);
    },
    finish() {
      const divisors = weights.finish();
      return sums.finish().map((sum, period) => (sum === null ? null : sum / Number(divisors[period])));
    },
  };
}

/**
 * Creates the cells of a percentile, which interpolates linearly between two readings, like SQL's `percentile_cont`.
 * `NaN` stands for readings whose values are unknown, and makes their period a gap.
 */
function createPercentiles(length: number, fraction: number): AggregateCells {
  const cells = createGaps<number[]>(length);
  const pick = (numbers: readonly number[]): number | null => {
    const sorted = Float64Array.from(numbers).toSorted();
    // A typed array sorts `NaN` last.
    if (Number.isNaN(sorted.at(-1))) return null;
    const position = fraction * (sorted.length - 1);
    const [low = 0, high = 0] = [sorted[Math.floor(position)], sorted[Math.ceil(position)]];
    return low + (high - low) * (position % 1);
  };
  return {
    addResults({ numbers }) {
      for (const [period, deviceReadings] of numbers) {
        const periodReadings = (cells[period] ??= []);
        for (const number of deviceReadings) periodReadings.push(number);
      }
    },
    finish: () => cells.map((numbers) => numbers && pick(numbers)),
  };
}

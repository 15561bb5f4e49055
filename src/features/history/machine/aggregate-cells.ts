import { unreachable } from '../../../core/assert.js';
import type { HistoryAggregate, HistoryValue } from '../api/history-data.js';
import type { DeviceSummaries } from '../history-store.js';
import { meterStep, type Summary } from './summary.js';

/** One aggregate of one series. The order in which devices are added changes only the rounding of sums. */
export interface AggregateCells {
  /** Adds summaries of a device. */
  add(item: DeviceSummaries): void;
  /** One value for each period, with `null` for a gap. */
  finish(): (HistoryValue | null)[];
}

/** Creates the empty cells of an aggregate. */
export function createCells(aggregate: HistoryAggregate, periods: number): AggregateCells {
  switch (aggregate) {
    case 'min':
    case 'max':
      return createExtremes(aggregate, periods);
    case 'first':
    case 'last':
      return createEnds(aggregate, periods);
    case 'count':
      return createTotals(periods, ({ count }) => count);
    case 'sum':
      return createTotals(periods, sumOf);
    case 'increase':
      return createTotals(periods, increaseOf);
    case 'mean':
      return createMeans(periods);
    default:
      return unreachable(aggregate);
  }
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
        const known = cells[period] ?? null;
        const value = summary[field];
        if (known === null || (field === 'min' ? value < known : value > known)) cells[period] = value;
      }
    },
    finish: () => cells,
  };
}

/** Among readings of the same time, the order of the names of their devices decides. */
function createEnds(field: 'first' | 'last', length: number): AggregateCells {
  const cells = createGaps<HistoryValue>(length);
  const devices = createGaps<string>(length);
  const timesMs = new Float64Array(length);
  return {
    add({ device, periods, summaries }) {
      for (const [at, summary] of summaries.entries()) {
        const period = periods[at] ?? 0;
        const known = devices[period] ?? null;
        const knownMs = timesMs[period] ?? 0;
        const timeMs = field === 'first' ? summary.firstMs : summary.lastMs;
        const isEarlier = timeMs === knownMs ? device < (known ?? '') : timeMs < knownMs;
        if (known !== null && isEarlier !== (field === 'first')) continue;
        cells[period] = summary[field];
        devices[period] = device;
        timesMs[period] = timeMs;
      }
    },
    finish: () => cells,
  };
}

/** What a summary adds to a total. `before` is the last earlier number of its device. */
type Amount = (summary: Summary, before: number | bigint | undefined) => number | undefined;

function sumOf({ numbers, sum }: Summary): number | undefined {
  return numbers === 0 ? undefined : sum;
}

function increaseOf(
  { numbers, increase, firstNumber }: Summary,
  before: number | bigint | undefined,
): number | undefined {
  if (numbers === 0) return undefined;
  return before === undefined ? increase : meterStep(before, firstNumber) + increase;
}

function createTotals(length: number, amountOf: Amount): AggregateCells & { finish(): (number | null)[] } {
  const cells = createGaps<number>(length);
  return {
    add({ periods, summaries, numberBefore }) {
      let before = numberBefore;
      for (const [at, summary] of summaries.entries()) {
        const period = periods[at] ?? 0;
        const amount = amountOf(summary, before);
        if (amount !== undefined) cells[period] = (cells[period] ?? 0) + amount;
        if (summary.numbers > 0) before = summary.lastNumber;
      }
    },
    finish: () => cells,
  };
}

/** Each reading has the same weight, also in a group whose devices report at different rates. */
function createMeans(length: number): AggregateCells {
  const sums = createTotals(length, sumOf);
  const counts = createTotals(length, ({ numbers }) => numbers);
  return {
    add(item) {
      sums.add(item);
      counts.add(item);
    },
    finish() {
      const numbers = counts.finish();
      return sums.finish().map((sum, period) => (sum === null ? null : Number(sum) / Number(numbers[period])));
    },
  };
}

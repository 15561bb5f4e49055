import { must } from '../../../base/assert.ts';
import type { HistoryAggregate, HistoryFill, HistorySeries, HistoryValue } from '../api/history-data.ts';
import type { DeviceSummaries } from '../history-store.ts';
import { type AggregateCells, createCells } from './aggregate-cells.ts';
import { filledFromBefore, fillGaps } from './fill-gaps.ts';
import { checkResultCost, checkStringLength } from './query-cost.ts';
import type { SeriesResults } from './series-results.ts';
import type { Summary } from './summary.ts';

/** The periods, aggregates and options of a query result. */
export interface QueryResultPlan {
  readonly startsMs: readonly number[];
  readonly aggregates: readonly HistoryAggregate[];
  /** @defaultValue 'empty' */
  readonly fill?: HistoryFill | undefined;
  /** A limit on the number of values that is lower than the default. */
  readonly valuesMax?: number | undefined;
}

/** Estimated heap use of one aggregate of one series, and of each period in it. */
const cellsBytes = 1024;
const periodBytes = 32;

/** The accumulators of one series by aggregate. Each has one cell per period. */
type SeriesCells = ReadonlyMap<HistoryAggregate, AggregateCells>;

/**
 * Builds the result of an aggregate query of a history. `AggregateReader` feeds it summaries, which are the statistics
 * of one property of one device in one period. It combines them into series, one for each property of each group. A
 * group is a single device, all devices, or the devices with the same label value, as the query's `by` says.
 *
 * Memory use grows with the size of the result, not with the number of devices in a group.
 */
export class QueryResultBuilder {
  readonly #plan: QueryResultPlan;
  /** The series by group, and then by property. */
  readonly #groups = new Map<string, Map<string, SeriesCells>>();
  /** For each series that may begin with a gap, the last period before the range that has readings. */
  readonly #before = new Map<SeriesCells, { readonly startMs: number; readonly cells: SeriesCells }>();
  /** The number of series so far. */
  #seriesCount = 0;
  /** Number of readings that are held for percentiles. */
  #percentileReadingCount = 0;

  constructor(plan: QueryResultPlan) {
    this.#plan = { ...plan, aggregates: [...new Set(plan.aggregates)] };
  }

  /** Estimated heap use of the series. */
  get heapBytes(): number {
    const { startsMs, aggregates } = this.#plan;
    const seriesBytes = this.#seriesCount * (cellsBytes + periodBytes * startsMs.length);
    return aggregates.length * (seriesBytes + this.#before.size * cellsBytes + this.#percentileReadingCount * 8);
  }

  /** Adds summaries of one property of a device. Throws `too-large` if the result would exceed its limits. */
  add(group: string, item: DeviceSummaries): void {
    if (item.summaries.length === 0) return;
    for (const cells of this.#getOrCreateSeries(group, item.property).values()) cells.add?.(item);
  }

  /** Adds the computed results for one property of a device. Throws like `add`. */
  addResults(group: string, property: string, results: SeriesResults): void {
    for (const cells of this.#getOrCreateSeries(group, property).values()) cells.addResults?.(results);
    for (const { length } of results.numbers.values()) this.#percentileReadingCount += length;
  }

  /**
   * Adds a summary of a period that begins at `startMs`, before the range. Only the latest such period of a series is
   * used. Throws like `add`.
   */
  addBefore(
    group: string,
    { device, property }: Pick<DeviceSummaries, 'device' | 'property'>,
    startMs: number,
    summary: Summary,
  ): void {
    const series = this.#getOrCreateSeries(group, property);
    let before = this.#before.get(series);
    if (before === undefined || before.startMs < startMs) {
      const names = this.#plan.aggregates.filter((name) => filledFromBefore.has(name));
      before = { startMs, cells: new Map(names.map((name) => [name, createCells(name, 1)])) };
      this.#before.set(series, before);
    }
    if (before.startMs > startMs) return;
    for (const cells of before.cells.values()) cells.add?.({ device, property, periods: [0], summaries: [summary] });
  }

  /**
   * Yields the series that have readings, sorted by group and then by property. Throws `too-large` if their strings are
   * too long in total.
   */
  *finish(): Generator<HistorySeries, void, undefined> {
    const { startsMs, fill = 'empty' } = this.#plan;
    let textLength = 0;
    for (const group of [...this.#groups.keys()].toSorted()) {
      const properties = must(this.#groups.get(group), 'a group for its key');
      for (const property of [...properties.keys()].toSorted()) {
        const values: Partial<Record<HistoryAggregate, (HistoryValue | null)[]>> = {};
        const series = must(properties.get(property), 'a series for its key');
        const before = this.#before.get(series);
        for (const [aggregate, cells] of series) {
          const list = cells.finish();
          // Prepend the period before the range while gaps are filled, so that a leading gap has a value to start from.
          if (before !== undefined) list.unshift(before.cells.get(aggregate)?.finish()[0] ?? null);
          fillGaps(list, aggregate, fill, before === undefined ? startsMs : [before.startMs, ...startsMs]);
          if (before !== undefined) list.shift();
          values[aggregate] = list;
          textLength += sumTextLength(list);
        }
        checkStringLength(textLength);
        yield { group, property, values };
      }
    }
  }

  #getOrCreateSeries(group: string, property: string): SeriesCells {
    const existing = this.#groups.get(group)?.get(property);
    if (existing !== undefined) return existing;
    const { startsMs, aggregates } = this.#plan;
    checkResultCost(
      { periods: startsMs.length, series: this.#seriesCount + 1, aggregates: aggregates.length },
      this.#plan.valuesMax,
    );
    this.#seriesCount += 1;
    const series = new Map(aggregates.map((aggregate) => [aggregate, createCells(aggregate, startsMs.length)]));
    this.#groups.set(group, (this.#groups.get(group) ?? new Map<string, SeriesCells>()).set(property, series));
    return series;
  }
}

function sumTextLength(values: readonly (HistoryValue | null)[]): number {
  let length = 0;
  for (const value of values) if (typeof value === 'string') length += value.length;
  return length;
}

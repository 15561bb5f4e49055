import { countSteps, type Sliced } from '../../../base/time/slices.ts';
import type { DeviceSummaries, StoreQuery } from '../history-store.ts';
import { countBefore, findPeriod, hourMs } from '../machine/periods.ts';
import { joinSummaries, type Summary, summarizeRange } from '../machine/summary.ts';
import { byProperty, type Column, isSelected } from './columns.ts';
import { columnsPerSlice, decodeHourLists, hoursToSummary } from './hour-block.ts';

type DeviceQuery = Omit<StoreQuery, 'devices'>;

interface MutableSummaries extends DeviceSummaries {
  readonly periods: number[];
  readonly summaries: Summary[];
}

/**
 * Whether hourly summaries give the exact result for the whole hours from `fromMs` to `toMs`. They do unless a period
 * boundary or an end of the query's range falls inside one of those hours.
 */
export function hoursSuffice(query: DeviceQuery, fromMs: number, toMs: number): boolean {
  const splitsAnHour = (timeMs: number): boolean => timeMs > fromMs && timeMs < toMs && timeMs % hourMs !== 0;
  if (splitsAnHour(query.fromMs) || splitsAnHour(query.toMs)) return false;
  // `startsMs` has the start time of each period.
  const { startsMs } = query;
  for (let at = countBefore(startsMs, fromMs); at < startsMs.length && (startsMs[at] ?? 0) < toMs; at += 1) {
    if (splitsAnHour(startsMs[at] ?? 0)) return false;
  }
  return true;
}

/**
 * Builds the summaries of one device for the periods of a query, such as each 5 minutes or each day. A summary has the
 * statistics (count, minimum, sum and so on) of one property in one period, from which the query's aggregates are
 * computed. The input is raw readings or stored hourly summaries, which MUST be added in time order.
 */
export class DeviceSummarizer {
  readonly device: string;
  readonly #query: DeviceQuery;
  readonly #fromMs: number;
  readonly #columns = new Map<string, MutableSummaries>();
  #summaries = 0;

  constructor(device: string, query: DeviceQuery) {
    this.device = device;
    this.#query = query;
    this.#fromMs = Math.max(query.fromMs, query.startsMs[0] ?? Infinity);
  }

  /** Number of summaries that `take` has not yet returned. */
  get summaries(): number {
    return this.#summaries;
  }

  /** Adds raw readings. Ignores properties and times that the query does not select. */
  addReadings(columns: readonly Column[]): void {
    const { properties, startsMs, toMs } = this.#query;
    for (const column of columns) {
      if (!isSelected(column.property, properties)) continue;
      const { timesMs } = column;
      const last = countBefore(timesMs, toMs);
      for (let start = countBefore(timesMs, this.#fromMs); start < last;) {
        const period = findPeriod(startsMs, timesMs[start] ?? 0);
        const end = Math.min(last, countBefore(timesMs, startsMs[period + 1] ?? toMs));
        this.#append(column.property, period, summarizeRange(column, start, end));
        start = end;
      }
    }
  }

  /**
   * Adds a block of hourly summaries, and yields between time slices. Each hour is attributed as a whole to the period
   * of its first reading (`firstsMs`).
   */
  *addHours(block: Uint8Array): Sliced<void> {
    const isSliceFull = countSteps(columnsPerSlice);
    const { properties, aggregates, startsMs, toMs } = this.#query;
    for (const lists of decodeHourLists(block, properties, aggregates)) {
      const { firstsMs } = lists.times;
      const last = countBefore(firstsMs, toMs);
      for (let at = countBefore(firstsMs, this.#fromMs); at < last;) {
        const period = findPeriod(startsMs, firstsMs[at] ?? 0);
        const end = Math.min(last, countBefore(firstsMs, startsMs[period + 1] ?? toMs));
        this.#append(lists.property, period, hoursToSummary(lists, at, end));
        at = end;
      }
      if (isSliceFull()) yield;
    }
  }

  /**
   * Removes and returns the summaries so far: one item for each property that got readings since the last call, sorted
   * by property.
   */
  take(): DeviceSummaries[] {
    const items = [...this.#columns.values()].toSorted(byProperty);
    this.#columns.clear();
    this.#summaries = 0;
    return items;
  }

  #append(property: string, period: number, summary: Summary): void {
    const { periods, summaries } = this.#columns.get(property) ?? this.#addColumn(property);
    const previous = periods.at(-1) === period ? summaries.at(-1) : undefined;
    if (previous !== undefined) {
      joinSummaries(previous, summary);
      return;
    }
    periods.push(period);
    summaries.push(summary);
    this.#summaries += 1;
  }

  #addColumn(property: string): MutableSummaries {
    const column = { device: this.device, property, periods: [], summaries: [] };
    this.#columns.set(property, column);
    return column;
  }
}

import { countSteps, type Sliced } from '../../../base/time/slices.js';
import type { DeviceSummaries, StoreQuery } from '../history-store.js';
import { countBefore, findPeriod, hourMs } from '../machine/periods.js';
import { joinSummaries, type Summary, summarizeRange } from '../machine/summary.js';
import { byProperty, type Column, isSelected } from './columns.js';
import { columnsPerSlice, decodeHourLists, hoursToSummary } from './hour-block.js';

type Question = Omit<StoreQuery, 'devices'>;

interface OpenSummaries extends DeviceSummaries {
  readonly periods: number[];
  readonly summaries: Summary[];
}

/** Says whether the hourly summaries of a stretch of whole hours give the exact answer: no period and no end of the range cuts an hour. */
export function hoursSuffice(query: Question, fromMs: number, toMs: number): boolean {
  const cuts = (timeMs: number): boolean => timeMs > fromMs && timeMs < toMs && timeMs % hourMs !== 0;
  if (cuts(query.fromMs) || cuts(query.toMs)) return false;
  const { startsMs } = query;
  for (let at = countBefore(startsMs, fromMs); at < startsMs.length && (startsMs[at] ?? 0) < toMs; at += 1) {
    if (cuts(startsMs[at] ?? 0)) return false;
  }
  return true;
}

/** Makes the summaries of one device for the periods of a query. Its readings and hours MUST be added in the order of time. */
export class DeviceSummarizer {
  readonly device: string;
  readonly #query: Question;
  readonly #fromMs: number;
  readonly #columns = new Map<string, OpenSummaries>();
  /** The last number of each property in what was taken. */
  readonly #meters = new Map<string, number | bigint>();
  #summaries = 0;

  constructor(device: string, query: Question) {
    this.device = device;
    this.#query = query;
    this.#fromMs = Math.max(query.fromMs, query.startsMs[0] ?? Infinity);
  }

  /** The summaries that were not taken yet. */
  get summaries(): number {
    return this.#summaries;
  }

  /** The properties whose last number it remembers for `increase`. */
  get meters(): number {
    return this.#meters.size;
  }

  /** Ignores what the query does not select. */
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

  /** Adds a block of hourly summaries. A whole hour counts at the time of its first reading. */
  *addHours(block: Uint8Array): Sliced<void> {
    const isFull = countSteps(columnsPerSlice);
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
      if (isFull()) yield;
    }
  }

  /** One item for each property that has got readings since the last call, sorted by property. */
  take(): DeviceSummaries[] {
    const items = [...this.#columns.values()].toSorted(byProperty);
    this.#columns.clear();
    this.#summaries = 0;
    for (const { property, summaries } of this.#query.aggregates.includes('increase') ? items : []) {
      const last = summaries.findLast(({ numbers }) => numbers > 0);
      if (last !== undefined) this.#meters.set(property, last.lastNumber);
    }
    return items;
  }

  #append(property: string, period: number, summary: Summary): void {
    const { periods, summaries } = this.#columns.get(property) ?? this.#open(property);
    const before = periods.at(-1) === period ? summaries.at(-1) : undefined;
    if (before !== undefined) return joinSummaries(before, summary);
    periods.push(period);
    summaries.push(summary);
    this.#summaries += 1;
  }

  #open(property: string): OpenSummaries {
    const numberBefore = this.#meters.get(property);
    const empty = { device: this.device, property, periods: [], summaries: [] };
    const column = numberBefore === undefined ? empty : { ...empty, numberBefore };
    this.#columns.set(property, column);
    return column;
  }
}

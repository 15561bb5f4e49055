/**
 * Fetches the detail that an aggregate query of a history needs for one series, which is one property of one device.
 * The query first reads one summary (count, sum, extremes, first and last reading) per period. That is too coarse where
 * the single values matter, for example for a percentile, or in a period in which a counter restarted. Finer data is
 * expensive, so each query has a budget, measured in readings.
 */
import { must } from '../../../base/assert.ts';
import type { HistoryPoint } from '../api.ts';
import type { DeviceSummaries, StoreQuery, StoreSelection } from '../history-store.ts';
import { hourMs } from '../machine/periods.ts';
import type { SeriesCalculator } from '../machine/series-calculator.ts';
import { startSummary, type Summary } from '../machine/summary.ts';

/** The access of one query to one store. */
export interface SeriesSource {
  /** Reads summaries with all the fields that the query needs. */
  summarize(query: Omit<StoreQuery, 'aggregates'>): AsyncIterable<readonly DeviceSummaries[]>;
  readPoints(selection: StoreSelection): AsyncIterable<readonly HistoryPoint[]>;
  /** The store has no single readings before this time. */
  readonly readingsFromMs: number;
  /**
   * Charges the query's budget for one request of this many readings. Returns false, and charges nothing, if the budget
   * is too small.
   */
  spend(readings: number, what: 'readings' | 'hours'): boolean;
  pause(): Promise<void>;
}

/** One property of one device. */
export type SeriesName = Pick<DeviceSummaries, 'device' | 'property'>;

/** The fixed cost of a request to a store: it takes about as long as reading this many readings. */
export const requestReadings = 500;
/** The cost of one summary, in readings. */
const summaryReadings = 4;
/** The readings of a summary are buffered until all have arrived, or until there are this many. */
const bufferedReadingsMax = 10_000;

/** Consecutive summaries, from index `start` to `end` (exclusive). */
interface Run {
  readonly start: number;
  end: number;
}

/**
 * Feeds the summaries of a series to the calculator. A summary that is too coarse is replaced by hourly summaries, and
 * a coarse hourly summary by its readings, as far as the budget allows.
 */
export async function feedSeries(
  source: SeriesSource,
  name: SeriesName,
  periodSummaries: readonly Summary[],
  calculator: SeriesCalculator,
): Promise<void> {
  let summaries = periodSummaries;
  let coarse = calculator.findCoarse(summaries);
  // The condition on the times selects summaries that cross the start of an hour.
  const multiHourRuns = findRuns(
    summaries,
    (one) => coarse.has(one) && one.firstMs < one.lastMs - (one.lastMs % hourMs),
  );
  if (multiHourRuns.length > 0) {
    summaries = await splitIntoHours(source, name, summaries, multiHourRuns);
    coarse = calculator.findCoarse(summaries);
  }
  let at = 0;
  for (const { start, end } of findRuns(summaries, (one) => coarse.has(one) && one.lastMs >= source.readingsFromMs)) {
    const run = summaries.slice(start, end);
    const readings = run.reduce((sum, { count }) => sum + count, 0);
    if (!source.spend(readings, 'readings')) continue;
    for (const summary of summaries.slice(at, start)) calculator.add(summary);
    await feedReadings(source, name, run, calculator);
    at = end;
  }
  for (const summary of summaries.slice(at)) calculator.add(summary);
}

/**
 * Groups the selected summaries into runs, each for one request. A run includes unselected summaries if reading them is
 * cheaper than another request.
 */
function findRuns(summaries: readonly Summary[], isSelected: (summary: Summary) => boolean): readonly Run[] {
  const runs: Run[] = [];
  let skippedReadings = 0;
  for (const [at, summary] of summaries.entries()) {
    const last = runs.at(-1);
    if (!isSelected(summary)) {
      skippedReadings += summary.count;
      continue;
    }
    if (last !== undefined && skippedReadings <= requestReadings) last.end = at + 1;
    else runs.push({ start: at, end: at + 1 });
    skippedReadings = 0;
  }
  return runs;
}

/** Replaces the summaries of each run by hourly summaries, as far as the budget allows. */
async function splitIntoHours(
  source: SeriesSource,
  { device, property }: SeriesName,
  summaries: readonly Summary[],
  runs: readonly Run[],
): Promise<readonly Summary[]> {
  const parts: (readonly Summary[])[] = [];
  let at = 0;
  for (const { start, end } of runs) {
    const firstHour = Math.floor(must(summaries[start], 'the start of a run').firstMs / hourMs);
    const length = Math.floor(must(summaries[end - 1], 'the end of a run').lastMs / hourMs) + 1 - firstHour;
    if (!source.spend(length * summaryReadings, 'hours')) continue;
    const startsMs = Array.from({ length }, (_, hour) => (firstHour + hour) * hourMs);
    // Whole hours are precomputed, but the bounds must exclude readings that the adjacent summaries already cover.
    const fromMs = Math.max(firstHour * hourMs, (summaries[start - 1]?.lastMs ?? -Infinity) + 1);
    const toMs = Math.min((firstHour + length) * hourMs, summaries[end]?.firstMs ?? Infinity);
    parts.push(summaries.slice(at, start));
    for await (const items of source.summarize({ devices: [device], properties: [property], fromMs, toMs, startsMs })) {
      for (const item of items) if (item.property === property) parts.push(item.summaries);
    }
    at = end;
  }
  return [...parts, summaries.slice(at)].flat();
}

/** The number of single readings that must arrive before they are fed in place of their summary. */
function countRequired(summary: Summary | undefined): number {
  return Math.min(summary?.count ?? 0, bufferedReadingsMax);
}

/**
 * Feeds the single readings of a run to the calculator. If a summary has fewer readings than its count, the rest have
 * been deleted, so the summary is fed instead.
 */
async function feedReadings(
  source: SeriesSource,
  { device, property }: SeriesName,
  run: readonly Summary[],
  calculator: SeriesCalculator,
): Promise<void> {
  let [at, arrivedCount] = [0, 0];
  let buffered: Summary[] = [];
  const finishSummariesBefore = (timeMs: number): void => {
    for (let summary = run[at]; summary !== undefined && summary.lastMs < timeMs; summary = run[(at += 1)]) {
      if (arrivedCount < countRequired(summary)) calculator.add(summary);
      [arrivedCount, buffered] = [0, []];
    }
  };
  const range = { fromMs: run[0]?.firstMs ?? 0, toMs: (run.at(-1)?.lastMs ?? 0) + 1 };
  for await (const points of source.readPoints({ devices: [device], properties: [property], ...range })) {
    for (const { timeMs, properties } of points) {
      const value = Object.hasOwn(properties, property) ? properties[property] : undefined;
      if (value === undefined) continue;
      finishSummariesBefore(timeMs);
      buffered.push(startSummary(timeMs, value));
      arrivedCount += 1;
      if (arrivedCount >= countRequired(run[at])) for (const reading of buffered.splice(0)) calculator.add(reading);
    }
    await source.pause();
  }
  finishSummariesBefore(Infinity);
}

import { durationToText } from '../../../config/units.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { HistoryAggregate, HistoryFill } from '../api.ts';
import type { DeviceSummaries, NamedStore, StoreQuery } from '../history-store.ts';
import type { QueryResultBuilder } from '../machine/query-result-builder.ts';
import { filledFromBefore } from '../machine/fill-gaps.ts';
import type { TimeWeightedPlan } from '../machine/held-value.ts';
import { hourMs, listPeriods, type PeriodPlan } from '../machine/periods.ts';
import { checkResultCost, checkPercentileReadings, historyLimits } from '../machine/query-cost.ts';
import { SeriesCalculator, type SeriesNeeds, toNeeds } from '../machine/series-calculator.ts';
import { startSummary } from '../machine/summary.ts';
import type { QueryContext } from './choose-devices.ts';
import { feedSeries, requestReadings, type SeriesSource } from './feed-series.ts';
import {
  isTooUnsteady,
  searchOutsideRange,
  type SearchPlan,
  openSeries,
  type Series,
  type SeriesTable,
} from './search-outside-range.ts';

/** A validated aggregate query. */
export interface AggregatePlan
  extends Omit<StoreQuery, 'devices'>, TimeWeightedPlan, Pick<PeriodPlan, 'every' | 'zone'> {
  readonly fill: HistoryFill;
}

type ReaderContext = Pick<QueryContext, 'cancel' | 'promised' | 'pause' | 'notes'>;

const dayMs = 24 * hourMs;
/** Estimated heap size of a summary without its strings, and of a series. */
const [summaryBytes, seriesBytes] = [200, 500];
/**
 * Target heap size of the summaries of one batch of devices. If a batch exceeds it, fewer devices are read together.
 */
const batchTargetBytes = 20_000_000;
/**
 * Hard limit on buffered summaries, which a single device may reach. Enough for the summaries of the largest result.
 */
const bufferedBytesMax = 256_000_000;
const batchDevicesMax = 1024;

/**
 * Reads the data of one aggregate query from the stores of the histories, and adds it to a `QueryResultBuilder`.
 * `HistoryQueries` creates one per query. A series is one property of one device, and a summary has the statistics of
 * its readings in one period (time bucket). The reader requests only summaries and readings, so all stores give the
 * same results.
 *
 * Aggregates that follow from the summary of a period are streamed straight into the builder. For the others, and for
 * filling gaps, it processes the devices in batches that fit into memory:
 * 1. It collects the summaries in the range (`#readSummaries`).
 * 2. It searches for the readings around the range that affect the result (`#searchOutsideRange`).
 * 3. It runs a `SeriesCalculator` for each series, and fetches finer data where a summary is too coarse (`#addSeries`).
 *
 * Fetching finer data has a budget. When that is used up, the query does not fail: its result has estimates, and a note
 * that explains this to the user.
 */
export class AggregateReader {
  readonly #plan: AggregatePlan;
  readonly #context: ReaderContext;
  readonly #builder: QueryResultBuilder;
  readonly #groupOf: (device: string) => string;
  /** What the requested aggregates need beyond the summary of each period. */
  readonly #needs: SeriesNeeds;
  /** Whether any aggregate needs a `SeriesCalculator`. */
  readonly #needsCalculator: boolean;
  /** The fill mode, if it needs readings from before the range. Otherwise undefined. */
  readonly #fill: SearchPlan['fill'];
  /** Number of single readings that the query may read. */
  readonly #budget: number;
  /** The part of the budget that is used, in readings. Requests and hourly summaries are converted to readings. */
  #budgetUsed = 0;
  /** The number of readings multiplied by the number of percentiles, summed over all series so far. */
  #percentileReadings = 0;
  /** Estimated heap size of the summaries that are buffered for the current batch. */
  #bufferedBytes = 0;

  constructor(
    plan: AggregatePlan,
    context: ReaderContext,
    builder: QueryResultBuilder,
    groupOf: (device: string) => string,
  ) {
    const { aggregates, fill } = plan;
    const needs = toNeeds(aggregates);
    this.#plan = plan;
    this.#context = context;
    this.#builder = builder;
    this.#groupOf = groupOf;
    this.#needs = needs;
    this.#needsCalculator = needs.increase || needs.valueOverTime || needs.percentileCount > 0;
    const hasFillableAggregate = aggregates.some((name) => filledFromBefore.has(name));
    this.#fill = hasFillableAggregate && (fill === 'previous' || fill === 'linear') ? fill : undefined;
    this.#budget =
      historyLimits[needs.everyChange || needs.percentileCount > 0 ? 'singleReadingsMax' : 'meterReadingsMax'];
  }

  /** Estimated heap size of the result and of the buffered summaries. */
  get heapBytes(): number {
    return this.#builder.heapBytes + this.#bufferedBytes;
  }

  /** Reads these devices from a store, and adds them to the result. */
  async read(store: NamedStore, devices: readonly string[]): Promise<void> {
    const untrackedSource = this.#createSource(store);
    const { fromMs, toMs, properties, startsMs } = this.#plan;
    const query = { fromMs, toMs, properties, startsMs, devices };
    if (!this.#needsCalculator && this.#fill === undefined) {
      for await (const items of untrackedSource.summarize(query)) {
        for (const item of items) {
          this.#builder.add(this.#groupOf(item.device), item);
          await untrackedSource.pause();
        }
      }
      return;
    }
    const source: SeriesSource = {
      ...untrackedSource,
      summarize: (part) => this.#trackBytes(untrackedSource.summarize(part)),
    };
    let batchSize = Math.min(
      batchDevicesMax,
      Math.ceil(batchTargetBytes / summaryBytes / 2 / startsMs.length / (properties?.length ?? 1)),
    );
    // A store rejects a query that would read too much, but it would not notice that if it only saw our small batches.
    // So start the whole query once, and stop at its first result, by which time the store has checked the cost.
    if (devices.length > batchSize) for await (const _ of untrackedSource.summarize(query)) break;
    for (let at = 0; at < devices.length;) {
      const batch = devices.slice(at, at + batchSize);
      this.#bufferedBytes = 0;
      const table = await this.#readSummaries(source, { ...query, devices: batch });
      if (table === undefined) {
        // The summaries of this batch take too much memory, so try again with fewer devices.
        batchSize = Math.ceil(batch.length / 4);
        continue;
      }
      await this.#searchOutsideRange(source, store, table);
      for (const series of listSeries(table)) await this.#addSeries(source, store, series);
      if (this.#fill !== undefined) await this.#addPeriodsBefore(source, table);
      at += batch.length;
    }
  }

  /**
   * Binds a store to this query and its budget. `promised` has each store's earlier statement on how complete its data
   * is, which is passed back to the store with every read.
   */
  #createSource(store: NamedStore): SeriesSource {
    const { cancel, promised, pause, notes } = this.#context;
    const { aggregates: requested, nowMs } = this.#plan;
    const fields: readonly HistoryAggregate[] = ['min', 'max', 'sum', 'first', 'last'];
    const aggregates = this.#needsCalculator ? fields.concat(this.#needs.increase ? 'increase' : []) : requested;
    return {
      summarize: (query) => store.open().summarize({ aggregates, ...query }, cancel, promised.get(store.name)),
      readPoints: (selection) => store.open().readPoints(selection, cancel, promised.get(store.name)),
      // Readings are deleted by whole days.
      readingsFromMs: nowMs - store.keepMs - dayMs,
      spend: (readings, what) => {
        const cost = readings + requestReadings;
        // Hourly summaries are always allowed up to the larger limit. Without them, a counter that restarts every day
        // would seem to stand still in a query by day.
        const isAffordable =
          this.#budgetUsed + cost <= (what === 'hours' ? historyLimits.singleReadingsMax : this.#budget);
        if (isAffordable) this.#budgetUsed += cost;
        else notes.add(tooManyNote);
        return isAffordable;
      },
      pause,
    };
  }

  async *#trackBytes(batches: AsyncIterable<readonly DeviceSummaries[]>): AsyncIterable<readonly DeviceSummaries[]> {
    for await (const items of batches) {
      for (const item of items) this.#bufferedBytes += estimateItemBytes(item);
      if (this.#bufferedBytes > bufferedBytesMax) {
        const remedy = 'select fewer properties, or choose a longer `every`';
        throw new ClusterError('too-large', `the query needs too many values at one time: ${remedy}`);
      }
      yield items;
    }
  }

  /**
   * Reads the summaries of a batch. Returns `undefined` if they exceed `batchTargetBytes` and the batch can be split.
   */
  async #readSummaries(source: SeriesSource, query: Omit<StoreQuery, 'aggregates'>): Promise<SeriesTable | undefined> {
    const table: SeriesTable = new Map(query.devices.map((device) => [device, new Map()]));
    for await (const items of source.summarize(query)) {
      for (const item of items) {
        const { periods, inside } = openSeries(table, item);
        for (const period of item.periods) periods.push(period);
        for (const summary of item.summaries) inside.push(summary);
      }
      if (this.#bufferedBytes > batchTargetBytes && table.size > 1) return undefined;
      const seriesCount = table.get(items[0]?.device ?? '')?.size ?? 0;
      checkResultCost({
        periods: query.startsMs.length,
        series: seriesCount,
        aggregates: this.#plan.aggregates.length,
      });
      await source.pause();
    }
    return table;
  }

  /**
   * Adds summaries from before and after the range to the table. If they are too large, the result gets a note instead.
   */
  async #searchOutsideRange(source: SeriesSource, store: NamedStore, table: SeriesTable): Promise<void> {
    const { nowMs } = this.#plan;
    const retention = { fromMs: Math.max(0, Math.floor((nowMs - store.keepSummariesMs) / dayMs) * dayMs), toMs: nowMs };
    const plan = { ...this.#plan, needs: this.#needs, fill: this.#fill, retainedRange: retention };
    const bufferedBytes = this.#bufferedBytes;
    try {
      await searchOutsideRange(source, plan, table, 'before');
      if (this.#needs.increase) await searchOutsideRange(source, plan, table, 'after');
    } catch (error) {
      if (!(error instanceof ClusterError && error.code === 'too-large')) throw error;
      this.#bufferedBytes = bufferedBytes;
      this.#context.notes.add(
        'the search for readings beside the range was too large, so the first periods may lack them: select fewer devices',
      );
    }
  }

  /**
   * Adds one series to the result, with notes on what is only estimated. `before`, `inside` and `after` are its
   * summaries relative to the range.
   */
  async #addSeries(source: SeriesSource, store: NamedStore, series: Series): Promise<void> {
    const { device, property, periods, before, inside, after } = series;
    const group = this.#groupOf(device);
    this.#builder.add(group, { device, property, periods, summaries: inside });
    await source.pause();
    if (!this.#needsCalculator) return;
    for (const { numbers } of inside) this.#percentileReadings += numbers * this.#needs.percentileCount;
    checkPercentileReadings(this.#percentileReadings);
    const calculator = new SeriesCalculator(this.#plan, this.#needs);
    const bufferedBytes = this.#bufferedBytes;
    await feedSeries(source, series, [...before, ...inside, ...after], calculator);
    this.#bufferedBytes = bufferedBytes;
    const results = calculator.finish();
    // A series without readings in the range still counts if an earlier value is in effect there. `hoursInState` has an
    // item for every period in which any value is in effect.
    if (inside.length > 0 || results.hoursInState.periods.length > 0) {
      this.#builder.addResults(group, property, results);
    }
    const sides = ['before', 'after'] as const;
    // A meter is steady after a long run without a fall. If none was found on one side of the range, falls near that
    // end may be classified differently by other queries.
    if (sides.some((side) => !calculator.wasSteady(side) && isTooUnsteady(series, side))) {
      this.#context.notes.add(unsteadyNote);
    }
    if (calculator.hasHighRestart) this.#context.notes.add(highRestartNote);
    if (calculator.isExact || this.#context.notes.has(tooManyNote)) return;
    const retention = `history ${store.name} keeps single readings for ${durationToText(store.keepMs)}`;
    this.#context.notes.add(`${retention}, so ${estimatesClause} for earlier hours`);
  }

  /**
   * Passes the last non-empty period before the range to the builder, so that a gap at the start is filled as it would
   * be in a longer range.
   */
  async #addPeriodsBefore(source: SeriesSource, table: SeriesTable): Promise<void> {
    const { every, zone, aggregates, fromMs, properties } = this.#plan;
    // For `last`, the last reading is enough. The other aggregates need the summary of its whole period.
    const needsWholePeriod = aggregates.some((name) => name !== 'last' && filledFromBefore.has(name));
    const byStart = new Map<number, Set<Series>>();
    for (const series of listSeries(table)) {
      const latest = series.before.at(-1);
      // Skip a series that has no earlier reading, or no gap in its first period.
      if (latest === undefined || series.periods[0] === 0) continue;
      if (this.#fill === 'linear' && series.inside.length === 0) continue;
      const { last, lastMs } = latest;
      const [startMs = lastMs] = listPeriods({ fromMs: lastMs, toMs: lastMs + 1, every, zone });
      if (needsWholePeriod) byStart.set(startMs, (byStart.get(startMs) ?? new Set<Series>()).add(series));
      else this.#builder.addBefore(this.#groupOf(series.device), series, startMs, startSummary(lastMs, last));
      await source.pause();
    }
    for (const [startMs, seriesSet] of byStart) {
      const lastMs = [...seriesSet].reduce((maxMs, { before }) => Math.max(maxMs, before.at(-1)?.lastMs ?? 0), 0);
      const devices = [...new Set(Array.from(seriesSet, ({ device }) => device))];
      const toMs = Math.min(fromMs, (Math.floor(lastMs / hourMs) + 1) * hourMs);
      for await (const items of source.summarize({ devices, properties, fromMs: startMs, toMs, startsMs: [startMs] })) {
        for (const item of items.filter((one) => seriesSet.has(openSeries(table, one)))) {
          for (const summary of item.summaries) {
            this.#builder.addBefore(this.#groupOf(item.device), item, startMs, summary);
          }
        }
        await source.pause();
      }
    }
  }
}

function listSeries(table: SeriesTable): readonly Series[] {
  return [...table.values()].flatMap((byProperty) => Array.from(byProperty.values()));
}

function estimateItemBytes({ property, summaries }: DeviceSummaries): number {
  let bytes = seriesBytes + property.length;
  for (const { first, last } of summaries) {
    bytes +=
      summaryBytes + (typeof first === 'string' ? first.length : 0) + (typeof last === 'string' ? last.length : 0);
  }
  return bytes;
}

const estimatesClause =
  'the increase of a meter that falls and aggregates over time are estimates, and percentiles are missing,';
const tooManyNote = `the question needs too many single readings, so ${estimatesClause} for some series: select fewer devices or a shorter range`;
const unsteadyNote =
  'a series falls too often for a meter, so its increases in neighbouring ranges may not add up to that of the whole';
const highRestartNote =
  'a counter fell to a value far above 0, and all of that value counts as the increase of a new meter: ' +
  'if it is a sum of meters, query the meters themselves with by: all or by: label:site';

import type { HistoryAggregate } from '../api/history-data.ts';
import { percentiles } from './aggregate-cells.ts';
import { type TimeWeightedPlan, TimeWeightedAggregator, isConstant } from './held-value.ts';
import { findAmbiguous, MeterCounter } from './meter-counter.ts';
import { periodOf, SeriesResults } from './series-results.ts';
import { startSummary, type Summary } from './summary.ts';

/** What the requested aggregates need beyond the summary of each period. */
export interface SeriesNeeds {
  /**
   * Whether the increase of a meter (a property that counts upwards) is needed, corrected for restarts and wrong
   * readings.
   */
  readonly increase: boolean;
  /**
   * Whether the value that is in effect over time is needed. That takes the last reading of each period, and the last
   * one before the range.
   */
  readonly valueOverTime: boolean;
  /** Every change of the value within the periods. */
  readonly everyChange: boolean;
  /** The number of requested percentiles, which need all readings. */
  readonly percentileCount: number;
}

export function toNeeds(aggregates: readonly HistoryAggregate[]): SeriesNeeds {
  const changes = aggregates.some((name) => name === 'timeMean' || name === 'integral' || name === 'hoursInState');
  return {
    increase: aggregates.includes('increase'),
    valueOverTime: changes || aggregates.includes('sumOfLast'),
    everyChange: changes,
    percentileCount: aggregates.filter((name) => name in percentiles).length,
  };
}

/**
 * Calculates the aggregates of a history query that depend on single readings or on their order: `increase`,
 * time-weighted aggregates and percentiles. One instance handles one series, which is one property of one device.
 *
 * Its input is summaries, the statistics (count, sum, extremes, first and last) of consecutive readings, because they
 * are cheaper to read. The caller uses `findCoarse` to learn which of them need finer data, passes everything to `add`,
 * and then calls `finish`.
 */
export class SeriesCalculator {
  readonly #plan: TimeWeightedPlan;
  readonly #needs: SeriesNeeds;
  readonly #results = new SeriesResults();
  readonly #meter: MeterCounter | undefined;
  readonly #timeWeighted: TimeWeightedAggregator | undefined;
  #isExact = true;

  constructor(plan: TimeWeightedPlan, needs: SeriesNeeds) {
    this.#plan = plan;
    this.#needs = needs;
    this.#meter = needs.increase ? new MeterCounter(plan, this.#results.increase) : undefined;
    this.#timeWeighted = needs.valueOverTime ? new TimeWeightedAggregator(plan, this.#results) : undefined;
  }

  /** False if a summary in the range was used where its single readings were needed. */
  get isExact(): boolean {
    return this.#isExact;
  }

  /** True if a fall of the meter was counted as a restart, although its next reading was implausibly far above 0. */
  get hasHighRestart(): boolean {
    return this.#meter?.hasHighRestart ?? false;
  }

  /**
   * Whether the meter had a long run without a fall on this side of the range, so that readings further out cannot
   * change the result.
   */
  wasSteady(side: 'before' | 'after'): boolean {
    return this.#meter?.wasSteady(side) ?? true;
  }

  /**
   * Finds the summaries that are too coarse, and should be replaced by shorter summaries or single readings. The input
   * must be in time order.
   */
  findCoarse(summaries: readonly Summary[]): ReadonlySet<Summary> {
    const { increase: meter, everyChange: changes, percentileCount } = this.#needs;
    const coarse = meter ? findAmbiguous(summaries) : new Set<Summary>();
    for (const summary of summaries) {
      const spansPeriods = periodOf(this.#plan, summary.firstMs) !== periodOf(this.#plan, summary.lastMs);
      // `numbers` counts the numeric readings. Strings matter only if `hoursInState` measures the time in a given
      // `state`.
      const needsSingleReadings =
        summary.numbers > 0 ? changes || percentileCount > 0 : changes && this.#plan.state !== undefined;
      // A summary of up to two readings contains both of them, as its first and last.
      if (summary.count <= 2) coarse.delete(summary);
      else if (spansPeriods || (needsSingleReadings && this.#isInRange(summary) && !isConstant(summary))) {
        coarse.add(summary);
      }
    }
    return coarse;
  }

  /** Adds a summary, which may be that of a single reading. Calls must be in time order. */
  add(summary: Summary): void {
    if (summary.count === 2) {
      this.add(startSummary(summary.firstMs, summary.first));
      this.add(startSummary(summary.lastMs, summary.last));
      return;
    }
    const isIncreaseExact = this.#meter?.add(summary) ?? true;
    const isTimeWeightedExact = (this.#timeWeighted?.add(summary) ?? true) || !this.#needs.everyChange;
    const arePercentilesExact = this.#needs.percentileCount === 0 || this.#collectNumbers(summary);
    if (!(isIncreaseExact && isTimeWeightedExact && arePercentilesExact) && this.#isInRange(summary)) {
      this.#isExact = false;
    }
  }

  finish(): SeriesResults {
    this.#timeWeighted?.finish();
    return this.#results;
  }

  #isInRange({ firstMs, lastMs }: Summary): boolean {
    return lastMs >= this.#plan.fromMs && firstMs < this.#plan.toMs;
  }

  /**
   * Collects the readings of a summary for percentiles. Returns false if they differ, because their values are then
   * unknown.
   */
  #collectNumbers({ firstMs, numbers, min, max }: Summary): boolean {
    if (numbers === 0 || firstMs < this.#plan.fromMs || firstMs >= this.#plan.toMs) return true;
    const period = periodOf(this.#plan, firstMs);
    const list = this.#results.numbers.get(period) ?? [];
    this.#results.numbers.set(period, list);
    if (min !== max) list.push(Number.NaN);
    else for (let count = 0; count < numbers; count += 1) list.push(Number(min));
    return min === max;
  }
}

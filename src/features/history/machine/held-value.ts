import type { HistoryValue } from '../api/history-data.ts';
import { hourMs } from './periods.ts';
import { periodOf, type Periods, type SeriesResults } from './series-results.ts';
import { type Summary, valueToNumber } from './summary.ts';

/**
 * Maximum time for which a reading counts as the value of its property if no other reading follows. It equals how far
 * back a query searches for a reading.
 */
export const heldMsMax: number = 64 * 24 * hourMs;

/** The parameters of time-weighted aggregates. */
export interface TimeWeightedPlan extends Periods {
  /** The current time. No value holds beyond it. */
  readonly nowMs: number;
  /** The value whose duration `hoursInState` measures, as a string. Undefined means any non-zero value. */
  readonly state: string | undefined;
}

/**
 * Whether all readings of a summary are the same number. `count` counts all readings, and `numbers` the numeric ones.
 */
export function isConstant({ count, numbers, min, max }: Summary): boolean {
  return numbers === count && min === max;
}

/**
 * Computes the time-weighted aggregates of a history query, such as `timeMean` and `hoursInState`, for one property of
 * one device. Each reading "holds", which means that it counts as the property's value until the next reading.
 * `SeriesCalculator` feeds it summaries, which are the statistics (count, sum, extremes, first and last) of one or more
 * consecutive readings.
 */
export class TimeWeightedAggregator {
  readonly #plan: TimeWeightedPlan;
  readonly #results: SeriesResults;
  #last: Summary | undefined;

  constructor(plan: TimeWeightedPlan, results: SeriesResults) {
    this.#plan = plan;
    this.#results = results;
  }

  /** Adds a single reading or a summary, in time order. Returns false if the summary only allows an estimate. */
  add(summary: Summary): boolean {
    const { count, firstMs, lastMs } = summary;
    this.#extendLastReading(firstMs);
    this.#last = summary;
    if (count === 1 || lastMs <= this.#plan.fromMs || firstMs >= this.#plan.toMs) return true;
    const mean = meanBeforeLast(summary);
    this.#addSpan(firstMs, lastMs, mean, this.#estimateStateFraction(summary, mean));
    // The result is also exact if all readings are strings and no `state` is queried, because they then add nothing.
    return isConstant(summary) || (summary.numbers === 0 && this.#plan.state === undefined);
  }

  /** Extends the last reading to the end of the range. */
  finish(): void {
    this.#extendLastReading(Infinity);
  }

  #extendLastReading(untilMs: number): void {
    if (this.#last === undefined) return;
    const { last, lastMs } = this.#last;
    const number = valueToNumber(last);
    const toMs = Math.min(untilMs, lastMs + heldMsMax);
    this.#addSpan(lastMs, toMs, number === undefined ? undefined : Number(number), this.#stateFractionOf(last));
  }

  /** Returns 1 if a value is in the queried state, and 0 otherwise. Without a `state`, any non-zero value is. */
  #stateFractionOf(value: HistoryValue): number {
    const { state } = this.#plan;
    return Number(state === undefined ? Number(valueToNumber(value) ?? 0) !== 0 : String(value) === state);
  }

  /**
   * Estimates the fraction of a summary's time that was spent in the queried state. For an on/off value, the mean is
   * the fraction of readings that are on. For other values, only the first and last are known.
   */
  #estimateStateFraction({ first, last, min, max }: Summary, mean: number | undefined): number {
    if (mean === undefined || min !== 0 || max !== 1) {
      return (this.#stateFractionOf(first) + this.#stateFractionOf(last)) / 2;
    }
    const [off, on] = typeof last === 'boolean' ? [false, true] : [0, 1];
    return (1 - mean) * this.#stateFractionOf(off) + mean * this.#stateFractionOf(on);
  }

  /**
   * Adds a time span to the periods that it overlaps. `number` is the value during the span, or `undefined` for a
   * string. `stateFraction` is the fraction of the span that was spent in the queried state.
   */
  #addSpan(fromMs: number, toMs: number, number: number | undefined, stateFraction: number): void {
    const plan = this.#plan;
    const { integral, hours, hoursInState, sumOfLast } = this.#results;
    const limitMs = Math.min(plan.toMs, plan.nowMs + 1);
    let atMs = Math.max(fromMs, plan.fromMs);
    for (let period = periodOf(plan, atMs); atMs < Math.min(toMs, limitMs); period += 1) {
      const endMs = Math.min(plan.startsMs[period + 1] ?? limitMs, limitMs);
      const spanHours = (Math.min(endMs, toMs) - atMs) / hourMs;
      atMs = endMs;
      hoursInState.add(period, stateFraction * spanHours);
      if (number === undefined) continue;
      integral.add(period, number * spanHours);
      hours.add(period, spanHours);
      // The span reaches the end of the period, so its value is the period's last one.
      if (endMs <= toMs) sumOfLast.add(period, number);
    }
  }
}

/**
 * Returns the mean of all readings but the last. That is the time-weighted mean from the first to the last reading, if
 * they were evenly spaced.
 */
function meanBeforeLast(summary: Summary): number | undefined {
  const { numbers, sum, last, min } = summary;
  if (isConstant(summary)) return Number(min);
  const lastNumber = valueToNumber(last);
  const others = lastNumber === undefined ? numbers : numbers - 1;
  return others === 0 ? undefined : (sum - Number(lastNumber ?? 0)) / others;
}

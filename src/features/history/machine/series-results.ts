import { findPeriod } from './periods.ts';

/** The time range of a history query, and the starts of its periods, the buckets for which aggregates are computed. */
export interface Periods {
  readonly fromMs: number;
  /** Exclusive. */
  readonly toMs: number;
  readonly startsMs: readonly number[];
}

/**
 * The index of the period that contains a time. Returns -1 before the range, and the number of periods after the range.
 */
export function periodOf({ fromMs, toMs, startsMs }: Periods, timeMs: number): number {
  if (timeMs < fromMs) return -1;
  return timeMs < toMs ? findPeriod(startsMs, timeMs) : startsMs.length;
}

/** A sparse list of amounts by period. Amounts must be added in the order of their periods. */
export class Amounts {
  readonly periods: number[] = [];
  readonly amounts: number[] = [];

  add(period: number, amount: number): void {
    const last = this.periods.length - 1;
    if (this.periods[last] === period) {
      this.amounts[last] = (this.amounts[last] ?? 0) + amount;
      return;
    }
    this.periods.push(period);
    this.amounts.push(amount);
  }

  /** Subtracts an amount that was added last, going back through as many periods as necessary. */
  subtractLatest(amount: number): void {
    for (let at = this.amounts.length - 1, remaining = amount; at >= 0 && remaining > 0; at -= 1) {
      const current = this.amounts[at] ?? 0;
      const subtracted = Math.min(remaining, Math.max(0, current));
      this.amounts[at] = current - subtracted;
      remaining -= subtracted;
    }
  }
}

/**
 * The results of `SeriesCalculator` for one property of one device: the aggregates that depend on the sequence of its
 * readings, and not on each period alone.
 */
export class SeriesResults {
  /** The consumption of a meter, which is a property that counts upwards. */
  readonly increase = new Amounts();
  /** The value multiplied by the hours for which it was in effect. */
  readonly integral = new Amounts();
  /** The hours during which the series had a numeric value. */
  readonly hours = new Amounts();
  /** The hours during which the value equalled the `state` of the query. */
  readonly hoursInState = new Amounts();
  /** The value at the end of each period, which a query sums over the devices of a group. */
  readonly sumOfLast = new Amounts();
  /** The readings of each period, for percentiles. `NaN` stands for unknown readings. */
  readonly numbers = new Map<number, number[]>();
}

import { readField } from '../../../base/errors.ts';
import { countSteps, type Sliced } from '../../../base/time/slices.ts';
import { valueAt } from '../../../expression/value-at.ts';
import type { CompiledRule } from '../rule-reader.ts';
import type { PastAlarms } from './past-alarms.ts';
import type { PastRun, PastVersion } from './past-results.ts';

const periodsMax = 200;
const seriesMax = 4;

/**
 * Computes the chart for a replay of stored readings through a rule. The time range is divided into at most 200
 * periods. Each has the minimum and maximum of the first four properties that the rule names, or `null` without a
 * reading, and the number of alarms.
 */
export class PastChart {
  readonly timesMs: readonly number[];
  readonly periodMs: number;
  readonly #fromMs: number;
  readonly #series: readonly { property: string; min: (number | null)[]; max: (number | null)[] }[];

  constructor({ text, total }: CompiledRule, fromMs: number, toMs: number) {
    this.#fromMs = fromMs;
    this.periodMs = Math.max(1, Math.ceil((toMs - fromMs) / periodsMax));
    const length = Math.ceil((toMs - fromMs) / this.periodMs);
    this.timesMs = Array.from({ length }, (_, index) => fromMs + index * this.periodMs);
    // Find the properties that the rule's source reads, such as `value.properties.co2`. The results of a `total`, which
    // aggregates over devices, follow them.
    const named = Array.from(
      text.matchAll(/\b(?:value\.properties|latest)\.(\w+(?:\.\w+)*)/g),
      ([, path = '']) => path,
    );
    const properties = [...new Set([...named, ...(total?.results.map(({ name }) => name) ?? [])])].slice(0, seriesMax);
    const empty = (): null[] => this.timesMs.map(() => null);
    this.#series = properties.map((property) => ({ property, min: empty(), max: empty() }));
  }

  get series(): PastRun['series'] {
    return this.#series.filter(({ min }) => min.some((one) => one !== null));
  }

  /** Adds the readings of a report. Booleans count as 0 and 1. */
  take(report: unknown, timeMs: number): void {
    const [properties, period] = [readField(report, 'properties'), this.#periodOf(timeMs)];
    for (const { property, min, max } of this.#series) {
      const value = valueAt(properties, property);
      if (typeof value !== 'number' && typeof value !== 'boolean') continue;
      min[period] = Math.min(min[period] ?? Infinity, Number(value));
      max[period] = Math.max(max[period] ?? -Infinity, Number(value));
    }
  }

  /**
   * Counts the raised and the active alarms of each period. An alarm that was never cleared lasts until `reachedMs`.
   */
  *countAlarms({ byKey }: PastAlarms, reachedMs: number): Sliced<Pick<PastVersion, 'raised' | 'active'>> {
    const shouldYield = countSteps(100_000);
    const [raised, active] = [this.timesMs.map(() => 0), this.timesMs.map(() => 0)];
    for (const alarms of byKey.values()) {
      for (const { raisedMs, clearedMs = reachedMs } of alarms) {
        const [first, last] = [this.#periodOf(raisedMs), this.#periodOf(Math.max(raisedMs, clearedMs - 1))];
        raised[first] = (raised[first] ?? 0) + 1;
        for (let period = first; period <= last; period += 1) active[period] = (active[period] ?? 0) + 1;
        if (shouldYield(1 + last - first)) yield;
      }
    }
    return { raised, active };
  }

  #periodOf(timeMs: number): number {
    return Math.min(Math.max(0, Math.floor((timeMs - this.#fromMs) / this.periodMs)), this.timesMs.length - 1);
  }
}

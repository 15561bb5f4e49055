import { must } from '../../../core/assert.js';
import type { HistoryAggregate, HistoryFill, HistorySeries, HistoryValue } from '../api/history-data.js';
import type { DeviceSummaries } from '../history-store.js';
import { type AggregateCells, createCells } from './aggregate-cells.js';
import { fillGaps } from './fill-gaps.js';
import { checkAnswerCost, checkTextLength } from './query-cost.js';

/** The form of an answer. */
export interface AnswerPlan {
  readonly startsMs: readonly number[];
  readonly aggregates: readonly HistoryAggregate[];
  /** @defaultValue 'empty' */
  readonly fill?: HistoryFill | undefined;
  /** A lower limit than the usual one. */
  readonly valuesMax?: number | undefined;
}

/** The heap of one aggregate of one series, and of each period in it. */
const cellsBytes = 1024;
const periodBytes = 32;

type SeriesCells = ReadonlyMap<HistoryAggregate, AggregateCells>;

/** Joins the summaries of devices into series. Its memory grows with the answer, and not with the devices of a group. */
export class AnswerBuilder {
  readonly #plan: AnswerPlan;
  /** By group, and then by property. */
  readonly #groups = new Map<string, Map<string, SeriesCells>>();
  #series = 0;

  constructor(plan: AnswerPlan) {
    this.#plan = { ...plan, aggregates: [...new Set(plan.aggregates)] };
  }

  /** About the memory of its series. */
  get heapBytes(): number {
    const { startsMs, aggregates } = this.#plan;
    return this.#series * aggregates.length * (cellsBytes + periodBytes * startsMs.length);
  }

  /** Adds summaries of one property of a device. Throws `too-large` if the answer would outgrow its limits. */
  add(group: string, item: DeviceSummaries): void {
    if (item.summaries.length === 0) return;
    const series = this.#groups.get(group)?.get(item.property) ?? this.#open(group, item.property);
    for (const cells of series.values()) cells.add(item);
  }

  /** The series that have readings, sorted by group and then by property. Throws `too-large` if their texts are too long. */
  *finish(): Generator<HistorySeries, void, undefined> {
    const { startsMs, fill = 'empty' } = this.#plan;
    let textLength = 0;
    for (const group of [...this.#groups.keys()].toSorted()) {
      const properties = must(this.#groups.get(group), 'a group for its key');
      for (const property of [...properties.keys()].toSorted()) {
        const values: Partial<Record<HistoryAggregate, (HistoryValue | null)[]>> = {};
        for (const [aggregate, cells] of must(properties.get(property), 'a series for its key')) {
          const list = cells.finish();
          fillGaps(list, aggregate, fill, startsMs);
          values[aggregate] = list;
          textLength += sumTextLength(list);
        }
        checkTextLength(textLength);
        yield { group, property, values };
      }
    }
  }

  #open(group: string, property: string): SeriesCells {
    const { startsMs, aggregates } = this.#plan;
    checkAnswerCost(
      { periods: startsMs.length, series: this.#series + 1, aggregates: aggregates.length },
      this.#plan.valuesMax,
    );
    this.#series += 1;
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

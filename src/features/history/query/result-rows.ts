import { aggregateNames } from '../method-options.ts';
import type { HistoryAggregate, HistoryAnswer, HistoryValue } from '../api.ts';

/** One period of one series, with a field for each aggregate. */
export interface HistoryRow extends Readonly<Partial<Record<HistoryAggregate, HistoryValue | null>>> {
  readonly timeMs: number;
  readonly group: string;
  readonly property: string;
}

/** Converts a query result to rows in time order. Tools that plot several series from one table need this order. */
export function* resultToRows({ timesMs, series }: HistoryAnswer): Generator<HistoryRow> {
  for (const [at, timeMs] of timesMs.entries()) {
    for (const { group, property, values } of series) {
      const row: { -readonly [Field in keyof HistoryRow]: HistoryRow[Field] } = { timeMs, group, property };
      for (const name of aggregateNames) {
        const value = values[name]?.[at];
        if (value !== undefined) row[name] = value;
      }
      yield row;
    }
  }
}

import type { Sliced } from '../../../base/time/slices.js';
import type { HistoryAggregate, HistoryAnswer, HistoryValue } from '../api.js';
import { aggregateNames } from './questions.js';

/** One period of one series, with a field for each aggregate. */
export interface HistoryRow extends Readonly<Partial<Record<HistoryAggregate, HistoryValue | null>>> {
  readonly timeMs: number;
  readonly group: string;
  readonly property: string;
}

/** An answer as a table, by time. Tools that draw several series from one table need this order. */
export function* answerToRows({ timesMs, series }: HistoryAnswer): Generator<HistoryRow> {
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

const rowsPerSlice = 4096;

/** The same as a list. */
export function* listRowsInSlices(answer: HistoryAnswer): Sliced<HistoryRow[]> {
  const rows: HistoryRow[] = [];
  for (const row of answerToRows(answer)) if (rows.push(row) % rowsPerSlice === 0) yield;
  return rows;
}

import type { HistoryAnswer, HistoryPoint } from '../../src/index.ts';

/** What a history says about one product, while nobody writes. Each point has the one reading `id`. */
export interface SeenReadings {
  readonly points: readonly HistoryPoint[];
  /** `count` and `sum` by device, for whole hours. For settled days they come from other blocks than the points. */
  readonly answer: HistoryAnswer;
}

/** A table, as the last commit of a history lists it. */
export interface SeenTable {
  readonly shelf: string;
  readonly level: number;
}

const hourMs = 3_600_000;

/** A second reading of the same time replaces the first. So only the aggregates can show that one counts twice. */
export function findReadingFaults({ points, answer }: SeenReadings): readonly string[] {
  const expected = new Map<string, { count: number; sum: number }>();
  for (const { device, timeMs, properties } of points) {
    const cell = toCell(device, timeMs - (timeMs % hourMs));
    const { count, sum } = expected.get(cell) ?? { count: 0, sum: 0 };
    expected.set(cell, { count: count + 1, sum: sum + Number(properties['id']) });
  }
  const faults = (answer.notes ?? [])
    .filter((note) => /lost|left out/.test(note))
    .map((note) => `a note says: ${note}`);
  for (const { group, values } of answer.series) {
    for (const [at, startMs] of answer.timesMs.entries()) {
      const cell = toCell(group, startMs);
      const [count, sum] = [values.count?.[at] ?? 0, values.sum?.[at] ?? 0];
      const wanted = expected.get(cell) ?? { count: 0, sum: 0 };
      expected.delete(cell);
      if (count === wanted.count && sum === wanted.sum) continue;
      faults.push(`${cell} counts ${count} with the sum ${sum}, but has ${wanted.count} with the sum ${wanted.sum}`);
    }
  }
  return [...faults, ...Array.from(expected.keys(), (cell) => `${cell} has points, but no aggregates`)];
}

/** A trial in which the leader had nothing to do would prove nothing about compaction. */
export function findMissingWork(tables: readonly SeenTable[]): readonly string[] {
  return [
    ...(tables.some(({ level }) => level > 0) ? [] : ['no runs were merged']),
    ...(tables.some(({ shelf }) => shelf === 'hours') ? [] : ['no day was settled']),
  ];
}

function toCell(device: string, startMs: number): string {
  return `the hour of ${device} from ${new Date(startMs).toISOString()}`;
}

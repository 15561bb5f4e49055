/** One of the two hours with the same local times, when the clocks go back. */
export type RepeatedHour = 'first' | 'second';

interface Row {
  readonly line: number;
  readonly clockMs: number;
}

interface Series {
  lastMs: number;
  rises: number;
  falls: number;
  /** The rows in a repeated hour, by its day. */
  nights?: Map<number, Row[]>;
}

const dayMs = 86_400_000;
/** The repeated times of further series are bad rows. */
const seriesMax = 1_000_000;
/** A sorted file may be joined from several exports, or have its days in the other direction. */
const strayStepsMax = 0.1;

/** Tells the two hours apart by the order of the rows of each series, which is ascending or descending. */
export class RepeatedHours {
  readonly #series = new Map<string, Series>();

  /** Takes each row with a local time, in the order of the file. */
  add(name: string, row: Row, isRepeated: boolean): void {
    const { clockMs } = row;
    const series: Series = this.#series.get(name) ?? { lastMs: clockMs, rises: 0, falls: 0 };
    if (this.#series.size < seriesMax) this.#series.set(name, series);
    series.rises += Number(clockMs > series.lastMs);
    series.falls += Number(clockMs < series.lastMs);
    series.lastMs = clockMs;
    if (!isRepeated) return;
    const day = Math.floor(clockMs / dayMs);
    series.nights ??= new Map();
    if (series.nights.get(day)?.push(row) === undefined) series.nights.set(day, [row]);
  }

  /** The hour of each line that has one. Where the order does not decide, the first row of a time gets `given`, and later ones the other hour. */
  resolve(given: RepeatedHour | undefined): ReadonlyMap<number, RepeatedHour> {
    const hours = new Map<number, RepeatedHour>();
    for (const series of this.#series.values()) {
      const direction = findDirection(series);
      for (const rows of series.nights?.values() ?? []) {
        for (const [line, hour] of resolveNight(rows, direction, given)) hours.set(line, hour);
      }
    }
    return hours;
  }
}

function* resolveNight(
  rows: readonly Row[],
  direction: number,
  given: RepeatedHour | undefined,
): Generator<[line: number, hour: RepeatedHour]> {
  const turn = direction === 0 ? undefined : findTurn(rows, direction);
  if (turn === undefined && given === undefined) return;
  const beginsWithFirst = turn === undefined ? given === 'first' : direction > 0;
  const seen = new Set<number>();
  for (const [at, { line, clockMs }] of rows.entries()) {
    const isBeforeTurn = turn === undefined ? !seen.has(clockMs) : at < turn;
    yield [line, isBeforeTurn === beginsWithFirst ? 'first' : 'second'];
    seen.add(clockMs);
  }
}

/** 1 or -1, and 0 for rows that are not sorted. */
function findDirection({ rises, falls, nights }: Series): number {
  const strays = Math.min(rises, falls) - (nights?.size ?? 0);
  return strays > strayStepsMax * (rises + falls) ? 0 : Math.sign(rises - falls);
}

/** The only row at which the clock goes back. Hourly readings have the same time twice; among more rows, that is a duplicate. */
function findTurn(rows: readonly Row[], direction: number): number | undefined {
  const [turn, other] = rows.flatMap(({ clockMs }, at) => {
    const stepMs = direction * (clockMs - (rows[at - 1]?.clockMs ?? Number.NaN));
    return stepMs < 0 || (stepMs === 0 && rows.length === 2) ? [at] : [];
  });
  return other === undefined ? turn : undefined;
}

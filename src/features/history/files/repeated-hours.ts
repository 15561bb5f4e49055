/** One of the two hours that have the same local times when daylight saving time ends. */
export type RepeatedHour = 'first' | 'second';

interface Row {
  readonly line: number;
  /** The local date and time, in milliseconds, read as if it were UTC. */
  readonly clockMs: number;
}

interface Series {
  lastMs: number;
  /** Number of steps forward in time between consecutive rows. `falls` counts the steps back. */
  rises: number;
  falls: number;
  /** The rows within a repeated hour, by day. */
  nights?: Map<number, Row[]>;
}

const dayMs = 86_400_000;
/** Maximum number of tracked series. In further series, rows in a repeated hour are invalid. */
const seriesMax = 1_000_000;
/**
 * Fraction of steps that may go against the sort order. A sorted file may be concatenated from several exports, or list
 * its days in the opposite direction.
 */
const strayStepsMax = 0.1;

/**
 * Resolves ambiguous local times in an imported file. At the end of daylight saving time, a time such as 02:30 occurs
 * twice. This decides which one a row means from the order of the rows of its series (a device, or one of its
 * properties), which may be ascending or descending.
 */
export class RepeatedHours {
  readonly #series = new Map<string, Series>();

  /** Adds a row. Call it for every row with a local time, in file order. */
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

  /**
   * Returns the hour of each line that can be resolved. Where the order does not decide, the first row with a time gets
   * `defaultHour`, and later ones get the other hour.
   */
  resolve(defaultHour: RepeatedHour | undefined): ReadonlyMap<number, RepeatedHour> {
    const hours = new Map<number, RepeatedHour>();
    for (const series of this.#series.values()) {
      const direction = findDirection(series);
      for (const rows of series.nights?.values() ?? []) {
        for (const [line, hour] of resolveNight(rows, direction, defaultHour)) hours.set(line, hour);
      }
    }
    return hours;
  }
}

function* resolveNight(
  rows: readonly Row[],
  direction: number,
  defaultHour: RepeatedHour | undefined,
): Generator<[line: number, hour: RepeatedHour]> {
  const clockChangeIndex = direction === 0 ? undefined : findClockChange(rows, direction);
  if (clockChangeIndex === undefined && defaultHour === undefined) return;
  const beginsWithFirst = clockChangeIndex === undefined ? defaultHour === 'first' : direction > 0;
  const seen = new Set<number>();
  for (const [at, { line, clockMs }] of rows.entries()) {
    const isBeforeChange = clockChangeIndex === undefined ? !seen.has(clockMs) : at < clockChangeIndex;
    yield [line, isBeforeChange === beginsWithFirst ? 'first' : 'second'];
    seen.add(clockMs);
  }
}

/** Returns 1 for an ascending series, -1 for a descending one, and 0 for an unsorted one. */
function findDirection({ rises, falls, nights }: Series): number {
  // Each repeated hour explains one step against the sort order.
  const outOfOrderSteps = Math.min(rises, falls) - (nights?.size ?? 0);
  return outOfOrderSteps > strayStepsMax * (rises + falls) ? 0 : Math.sign(rises - falls);
}

/**
 * Returns the index of the row at which the clock goes back, if there is exactly one. The same time twice counts only
 * if there are just two rows, as with hourly readings. Among more rows, it is a duplicate.
 */
function findClockChange(rows: readonly Row[], direction: number): number | undefined {
  const [turn, other] = rows.flatMap(({ clockMs }, at) => {
    const stepMs = direction * (clockMs - (rows[at - 1]?.clockMs ?? Number.NaN));
    return stepMs < 0 || (stepMs === 0 && rows.length === 2) ? [at] : [];
  });
  return other === undefined ? turn : undefined;
}

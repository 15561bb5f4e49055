/**
 * Prepares time series for the charts of the web console, which the library uPlot draws. It merges series onto one time
 * axis, and finds the gaps at which a line must break.
 */

/** A time range. */
export interface Span {
  readonly fromMs: number;
  readonly toMs: number;
}

/** An alarm, to be marked in the chart of its property. */
export interface AlarmMark {
  readonly rule: string;
  readonly raisedMs: number;
  /** Missing while the alarm is active. */
  readonly endedMs?: number;
  /** The threshold that the alarm's rule checks, if it has one. */
  readonly limit: number | undefined;
}

/** Groups the marks that share an entry of the legend. An active alarm has its own entry. */
export function groupMarks(marks: readonly AlarmMark[]): readonly (AlarmMark & { readonly count: number })[] {
  const groups = new Map<string, AlarmMark & { readonly count: number }>();
  for (const mark of marks) {
    const key = JSON.stringify([mark.rule, mark.limit, mark.endedMs === undefined && mark.raisedMs]);
    groups.set(key, { ...mark, count: (groups.get(key)?.count ?? 0) + 1 });
  }
  return [...groups.values()];
}

/** One series of a chart, with a value for each of the chart's times, or `null` where it has none. */
export interface Line {
  readonly name: string;
  readonly values: readonly (number | null)[];
  /**
   * Index of one of the eight colours, so that a device has the same colour in each chart.
   * @defaultValue the index of the line in the chart
   */
  readonly colour?: number;
}

/** Series that share one ascending list of times. */
export interface Lines {
  readonly timesMs: readonly number[];
  readonly lines: readonly Line[];
}

/** A series in uPlot's format: the line continues across `undefined`, and breaks at `null`. */
export type PlotValues = (number | null | undefined)[];

/**
 * An interval between two values counts as a gap if it is this many times the median interval. A query groups the
 * reports of a device into fixed periods, and the device does not report in step with them. So a single period can be
 * empty although no report is missing, and twice the median must not count as a gap.
 */
const gapFactor = 2.5;

/**
 * Converts series to uPlot's format. A line breaks where its next value is unusually far away, because drawing across
 * such a gap would invent values.
 */
export function toPlotValues({ timesMs, lines }: Lines): { readonly timesMs: number[]; readonly drawn: PlotValues[] } {
  const gaps = lines.map(({ values }) => findGaps(timesMs, values));
  // A line can only break at a timestamp for which it has a `null`, so add a timestamp for each gap. It ends in half a
  // millisecond, and therefore never collides with the time of a real value.
  const allTimesMs = [...new Set([...timesMs, ...gaps.flatMap((gapTimesMs) => [...gapTimesMs])])].toSorted(
    (left, right) => left - right,
  );
  const indexByTime = new Map(timesMs.map((ms, index) => [ms, index]));
  const drawn = lines.map(({ values }, line) => {
    let isInGap = false;
    // Other series may have timestamps inside this line's gap. uPlot only leaves out the space around each `null`, so
    // all of those timestamps need one.
    return allTimesMs.map((ms) => {
      const value = values[indexByTime.get(ms) ?? -1] ?? undefined;
      isInGap = value === undefined && (isInGap || gaps[line]?.has(ms) === true);
      return isInGap ? null : value;
    });
  });
  return { timesMs: allTimesMs, drawn };
}

/** Returns a timestamp for each gap in a series, half a millisecond after the last value before the gap. */
function findGaps(timesMs: readonly number[], values: Line['values']): ReadonlySet<number> {
  const valueTimesMs = timesMs.filter((_ms, index) => typeof values[index] === 'number');
  const intervalsMs = valueTimesMs.slice(1).map((ms, index) => ms - (valueTimesMs[index] ?? ms));
  const medianMs = intervalsMs.toSorted((left, right) => left - right)[(intervalsMs.length - 1) >> 1] ?? 0;
  return new Set(
    valueTimesMs.filter((_ms, index) => (intervalsMs[index] ?? 0) > gapFactor * medianMs).map((ms) => ms + 0.5),
  );
}

/** Returns the indexes that get a dot: all values if there are few, or else those that no line touches. */
export function findDots(plotValues: PlotValues): number[] {
  const definedIndexes = plotValues.flatMap((value, index) => (value === undefined ? [] : index));
  const isValue = (index: number | undefined): boolean => typeof plotValues[index ?? -1] === 'number';
  const isFew = definedIndexes.filter(isValue).length <= 40;
  return definedIndexes.filter(
    (index, at) => isValue(index) && (isFew || !(isValue(definedIndexes[at - 1]) || isValue(definedIndexes[at + 1]))),
  );
}

/** Returns the value nearest to an index, or `undefined` in a gap and beyond the ends of the line. */
export function findValueAt(plotValues: PlotValues, index: number): number | undefined {
  const before = plotValues.findLastIndex((value, at) => at <= index && value !== undefined);
  const after = plotValues.findIndex((value, at) => at >= index && value !== undefined);
  const [left, right] = [plotValues[before], plotValues[after]];
  if (typeof left !== 'number' || typeof right !== 'number') return undefined;
  return index - before <= after - index ? left : right;
}

/** Merges series with their own timestamps onto one time axis. */
export function joinLines(
  series: readonly (Omit<Line, 'values'> & { readonly points: readonly (readonly [number, number])[] })[],
): Lines {
  const times = new Set(series.flatMap(({ points }) => points.map(([ms]) => ms)));
  const timesMs = [...times].toSorted((left, right) => left - right);
  const lines = series.map(({ points, ...line }) => {
    const byTime = new Map(points);
    return { ...line, values: timesMs.map((ms) => byTime.get(ms) ?? null) };
  });
  return { timesMs, lines };
}

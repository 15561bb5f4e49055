/** A range of time. */
export interface Span {
  readonly fromMs: number;
  readonly toMs: number;
}

/** An active alarm in the chart of its property. */
export interface AlarmMark {
  readonly rule: string;
  readonly raisedMs: number;
  readonly limit: number | undefined;
}

/** One value for each time of its chart; `null` where there is none. */
export interface Line {
  readonly name: string;
  readonly values: readonly (number | null)[];
  /** One of the eight colours, so that a device has the same one in each chart. @defaultValue its place in the chart */
  readonly colour?: number;
}

/** Lines with the same rising times. */
export interface Lines {
  readonly timesMs: readonly number[];
  readonly lines: readonly Line[];
}

/** Values as uPlot takes them: a line passes `undefined`, and ends at `null`. */
export type Drawn = (number | null | undefined)[];

/** Periods and reports do not keep step, so twice the usual distance is no gap yet. */
const gapFactor = 2.5;

/** A line across a time without values would invent them. So it ends where its next value is unusually far away. */
export function toDrawn({ timesMs, lines }: Lines): { readonly timesMs: number[]; readonly drawn: Drawn[] } {
  const gaps = lines.map(({ values }) => findGaps(timesMs, values));
  // A gap needs a time of its own for its `null`. Half a millisecond is never the time of a value.
  const all = [...new Set([...timesMs, ...gaps.flatMap((own) => [...own])])].toSorted((left, right) => left - right);
  const places = new Map(timesMs.map((ms, index) => [ms, index]));
  const drawn = lines.map(({ values }, line) => {
    let isInGap = false;
    // uPlot leaves out only the space of each `null`, so every time in a gap needs one.
    return all.map((ms) => {
      const value = values[places.get(ms) ?? -1] ?? undefined;
      isInGap = value === undefined && (isInGap || gaps[line]?.has(ms) === true);
      return isInGap ? null : value;
    });
  });
  return { timesMs: all, drawn };
}

function findGaps(timesMs: readonly number[], values: Line['values']): ReadonlySet<number> {
  const own = timesMs.filter((_ms, index) => typeof values[index] === 'number');
  const steps = own.slice(1).map((ms, index) => ms - (own[index] ?? ms));
  const usualMs = steps.toSorted((left, right) => left - right)[(steps.length - 1) >> 1] ?? 0;
  return new Set(own.filter((_ms, index) => (steps[index] ?? 0) > gapFactor * usualMs).map((ms) => ms + 0.5));
}

/** The places that get a dot: all of a few values, or else those that no line touches. */
export function findDots(drawn: Drawn): number[] {
  const marked = drawn.flatMap((value, index) => (value === undefined ? [] : index));
  const isValue = (index: number | undefined): boolean => typeof drawn[index ?? -1] === 'number';
  const isFew = marked.filter(isValue).length <= 40;
  return marked.filter(
    (index, at) => isValue(index) && (isFew || !(isValue(marked[at - 1]) || isValue(marked[at + 1]))),
  );
}

/** The value that is nearest to a place on a line; `undefined` in a gap and beyond the ends of the line. */
export function findValueAt(drawn: Drawn, index: number): number | undefined {
  const before = drawn.findLastIndex((value, at) => at <= index && value !== undefined);
  const after = drawn.findIndex((value, at) => at >= index && value !== undefined);
  const [left, right] = [drawn[before], drawn[after]];
  if (typeof left !== 'number' || typeof right !== 'number') return undefined;
  return index - before <= after - index ? left : right;
}

/** Lines from points with times of their own. */
export function joinLines(
  given: readonly (Omit<Line, 'values'> & { readonly points: readonly (readonly [number, number])[] })[],
): Lines {
  const times = new Set(given.flatMap(({ points }) => points.map(([ms]) => ms)));
  const timesMs = [...times].toSorted((left, right) => left - right);
  const lines = given.map(({ points, ...line }) => {
    const byTime = new Map(points);
    return { ...line, values: timesMs.map((ms) => byTime.get(ms) ?? null) };
  });
  return { timesMs, lines };
}

/** Judges goals by result lines. */
import { type FigureLine, findRatio, type Line, wholeBench } from './lines.ts';
import { isBeyondNoise, isWithinSpread } from './stats.ts';
import { amount } from './table.ts';

/** One figure of a bench. Its name is the heading of its column. */
export type Cell = readonly [caseName: string, peer: string, figure: string];

/** A limit for one figure, or for the ratio of two. */
export type Goal = { readonly bench: string; readonly text: string; readonly of: Cell; readonly by?: Cell } & (
  | { readonly atLeast: number }
  | { readonly atMost: number }
);

/** What the lines say of a goal. A run in which scalebus failed has missed it, and has no value. */
export interface Verdict {
  readonly goal: Goal;
  readonly result: 'met' | 'missed' | 'not measured';
  readonly value?: number;
  /** The goal is met by less than the rounds differ. */
  readonly isClose?: boolean;
  readonly commit?: string;
  /** See `waitText`. */
  readonly wait?: string;
}

/** The figure of a line, by the heading of its column. */
export function findFigure(line: FigureLine | undefined, figure: string): number | undefined {
  if (figure === 'ops/s') return line?.opsPerSec;
  return figure === 'p50 us' ? line?.p50us : line?.figures?.[figure];
}

/** What follows a figure of CPU time for reports, because a longer wait lowers it. It is empty for other figures. */
export function waitText(line: Line | undefined, figure: string): string {
  const p99Ms =
    line?.kind === 'figure' && ['CPU us', 'cores'].includes(figure) ? findFigure(line, 'p99 ms') : undefined;
  return p99Ms === undefined ? '' : ` at p99 ${amount(p99Ms)} ms`;
}

/** The result of a contender in a case, or the failure of a later run that ended before that case. */
export function findResult(lines: readonly Line[], bench: string, name: string, peer: string): Line | undefined {
  const own = lines.filter((line) => line.bench === bench);
  const result = own.find((line) => line.kind !== 'goal' && line.case === name && line.peer === peer);
  return own.find((line) => line.case === wholeBench && line.at > (result?.at ?? '')) ?? result;
}

/** How far the rounds of a figure differ. A line that has not kept this gives the spread of its rate. */
export function findSpread(line: Line | undefined, figure: string): number | undefined {
  return line?.kind === 'figure' ? (line.spreads?.[figure] ?? line.spread) : undefined;
}

/** Figures of different runs make no ratio. */
export function judge(goal: Goal, lines: readonly Line[]): Verdict {
  const find = ([name, peer]: Cell): Line | undefined => findResult(lines, goal.bench, name, peer);
  const own = find(goal.of);
  const divisor = goal.by && find(goal.by);
  // The divisor can be another case of the same contender.
  const failure = [own, goal.by?.[1] === goal.of[1] ? divisor : undefined].find((line) => line?.kind === 'failed');
  if (failure !== undefined) return { goal, result: 'missed', commit: failure.commit };
  const read = (cell: Cell): number => {
    const line = find(cell);
    return (line?.kind === 'figure' && line.at === own?.at ? findFigure(line, cell[2]) : undefined) ?? NaN;
  };
  const ratio = findRatio(own, divisor, goal.of[2]);
  const value = ratio?.median ?? read(goal.of) / (goal.by === undefined ? 1 : read(goal.by));
  if (own === undefined || !Number.isFinite(value)) return { goal, result: 'not measured' };
  const [bound, isMet] =
    'atLeast' in goal ? [goal.atLeast, value >= goal.atLeast] : [goal.atMost, value <= goal.atMost];
  const spreads = [findSpread(own, goal.of[2]), goal.by && findSpread(divisor, goal.by[2])];
  const isClose = isMet && (ratio === undefined ? isWithinSpread(value, bound, spreads) : !isBeyondNoise(ratio, bound));
  return {
    goal,
    result: isMet ? 'met' : 'missed',
    value,
    isClose,
    commit: own.commit,
    wait: waitText(own, goal.of[2]),
  };
}

/** The headings, and a row for each verdict. */
export function verdictRows(verdicts: readonly Verdict[]): string[][] {
  const rows = verdicts.map(({ goal, result, value, isClose = false, commit = '', wait = '' }) => [
    goal.text,
    goal.bench,
    value === undefined && result === 'missed' ? 'failed' : amount(value) + wait,
    'atLeast' in goal ? `at least ${goal.atLeast}` : `at most ${goal.atMost}`,
    isClose ? `${result}, within the spread` : result,
    commit,
  ]);
  return [['work', 'bench', 'value', 'goal', 'result', 'commit'], ...rows];
}

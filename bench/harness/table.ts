/** Tables for people, from lines. */
import { type FigureLine, findRatio, type GoalLine, type Line } from './lines.ts';
import { isBeyondNoise, isWithinSpread } from './stats.ts';

/** Aligns columns; the first two to the left, figures to the right. */
export function alignRows(rows: readonly (readonly string[])[], left = 2): string {
  const widths: number[] = [];
  for (const row of rows) {
    for (const [index, cell] of row.entries()) {
      widths[index] = Math.max(widths[index] ?? 0, cell.length);
    }
  }
  return rows
    .map((row) =>
      row
        .map((cell, index) => (index < left ? cell.padEnd(widths[index] ?? 0) : cell.padStart(widths[index] ?? 0)))
        .join('  ')
        .trimEnd(),
    )
    .join('\n');
}

/** The columns of a figure line, in order: heading and cell. */
export function figureCells(lines: readonly FigureLine[]): { head: string[]; rows: string[][] } {
  const names = [...new Set(lines.flatMap((line) => Object.keys(line.figures ?? {})))];
  const columns: readonly (readonly [string, (line: FigureLine) => string])[] = [
    ['case', (line) => line.case],
    ['peer', (line) => line.peer],
    ['rounds', (line) => (line.rounds === 0 ? '' : line.rounds.toString())],
    ['ops/s', (line) => amount(line.opsPerSec)],
    ['±%', (line) => percent(line.spread)],
    ['p50 us', (line) => amount(line.p50us)],
    ['p99 us', (line) => amount(line.p99us)],
    ['p99.9 us', (line) => amount(line.p999us)],
    ['CPU us/op', (line) => amount(line.cpuUsPerOp)],
    ['RSS MiB', (line) => amount(line.rssPeakMiB)],
    ['wire B/op', (line) => amount(line.wireBytesPerOp)],
    ['of limit', (line) => amount(line.ratioToLimit)],
    ...names.map((name) => [name, (line: FigureLine) => amount(line.figures?.[name])] as const),
  ];
  const used = columns.filter(([, cell], index) => index < 2 || lines.some((line) => cell(line) !== ''));
  return {
    head: used.map(([head]) => head),
    rows: lines.map((line) => used.map(([, cell]) => cell(line))),
  };
}

/** Another system: neither ours nor the bare sockets or the bare process, in any form. */
export function isOther(peer: string): boolean {
  return !/^(?:scalebus|limit|bare-node)/.test(peer);
}

/** The lines with the best rate of each case, scalebus at its defaults against the other systems; none where it is alone, or where the spread can explain its lead. */
export function bestLines(figures: readonly FigureLine[]): ReadonlySet<FigureLine> {
  const compared = figures.filter(
    ({ peer, opsPerSec }) => opsPerSec !== undefined && (peer === 'scalebus' || isOther(peer)),
  );
  return new Set(
    compared.filter((line) => {
      const rivals = compared.filter((other) => other.case === line.case && other !== line);
      const [rival] = rivals.toSorted((left, right) => (right.opsPerSec ?? 0) - (left.opsPerSec ?? 0));
      if (rival === undefined) return false;
      const [rate, other] = [line.opsPerSec ?? 0, rival.opsPerSec ?? 0];
      const ratio = findRatio(line, rival, 'ops/s') ?? findRatio(rival, line, 'ops/s');
      if (ratio !== undefined) return isBeyondNoise(ratio) && ratio.median > 1 === (ratio.of === line.peer);
      return rate >= other && !isWithinSpread(rate, other, [line.spread, rival.spread]);
    }),
  );
}

/** Markdown for a cell that wins, or the text as it is. */
export function bold(text: string, isBest: boolean): string {
  return isBest ? `**${text}**` : text;
}

/** Lists the missing contenders, with one line for each case and reason. */
export function absentTexts(lines: readonly Line[]): string[] {
  const groups = new Map<string, { readonly name: string; readonly text: string; readonly peers: string[] }>();
  for (const line of lines) {
    if (line.kind !== 'skipped' && line.kind !== 'failed') continue;
    const { case: name, peer } = line;
    const text = `${line.kind}: ${line.why.split('\n')[0] ?? ''}`;
    const key = `${name}\n${text}`;
    const group = groups.get(key) ?? { name, text, peers: [] };
    group.peers.push(peer);
    groups.set(key, group);
  }
  return [...groups.values()].map(({ name, text, peers }) => `${name}, ${peers.join(', ')}: ${text}`);
}

/** The text for a terminal: figures, goals, and who is missing. */
export function tableText(lines: readonly Line[]): string {
  const figures = lines.filter((line) => line.kind === 'figure');
  const parts: string[] = [];
  if (figures.length > 0) {
    const { head, rows } = figureCells(figures);
    parts.push(alignRows([head, ...rows]));
  }
  const ratios = ratioRows(figures);
  if (ratios.length > 0) parts.push(alignRows([ratioHead, ...ratios], 3));
  const goals = lines.filter((line) => line.kind === 'goal');
  if (goals.length > 0) parts.push(alignRows([goalHead, ...goals.map(goalCells)]));
  const absent = absentTexts(lines);
  if (absent.length > 0) parts.push(absent.join('\n'));
  return parts.join('\n\n');
}

/** Headings of ratio rows. */
export const ratioHead: readonly string[] = ['case', 'ratio', 'of', 'median', '95 % interval', 'difference'];

/** The ratios within the rounds, as cells. */
export function ratioRows(figures: readonly FigureLine[]): string[][] {
  return figures.flatMap(({ case: name, peer, ratios = [] }) =>
    ratios.map((ratio) => [
      name,
      `${ratio.of} / ${peer}`,
      ratio.figure,
      amount(ratio.median),
      ratio.low === undefined ? '' : `${amount(ratio.low)} to ${amount(ratio.high)}`,
      ratio.low === undefined ? 'unknown' : `${isBeyondNoise(ratio) ? 'beyond' : 'within'} the noise`,
    ]),
  );
}

/** Headings of goal rows. */
export const goalHead: readonly string[] = ['case', 'goal', 'value', 'target', 'met'];

/** One goal as cells. */
export function goalCells(line: GoalLine): string[] {
  const { case: name, metric, value, target, met } = line;
  return [name, metric, amount(value), amount(target), met ? 'yes' : 'no'];
}

/** A figure as people read it: 1.23M, 45.6k, 0.78. */
export function amount(value: number | undefined): string {
  if (value === undefined) return '';
  const size = Math.abs(value);
  if (size >= 1e6) return `${trim(value / 1e6)}M`;
  if (size >= 1e4) return `${trim(value / 1e3)}k`;
  return size >= 1000 ? Math.round(value).toString() : trim(value);
}

/** Rounds to two digits, because one run supports no more. */
export function toDigits(value: number, roundingMode: 'halfExpand' | 'floor' = 'halfExpand'): string {
  return value.toLocaleString('en', { maximumSignificantDigits: 2, roundingMode });
}

function trim(value: number): string {
  return Number(value.toPrecision(3)).toString();
}

function percent(value: number | undefined): string {
  return value === undefined ? '' : Math.round(value * 100).toString();
}

/**
 * The short table at the top of bench/README.md and in the README of the package. Both are generated from bench
 * results, and a test compares them.
 */
import { budgetSpent, type FigureLine, type Line } from './lines.js';
import { amount, bold, isOther } from './table.js';

/** The marks in README.md between which the report writes. */
export const digestMarks = {
  begin: '<!-- figures: written by `npm run bench -- report`; a change by hand is refused by a test -->',
  end: '<!-- /figures -->',
} as const;

interface Headline {
  readonly bench: string;
  readonly case: string;
  readonly text: string;
  /** The figure that is shown; the rate when absent. */
  readonly figure?: string;
  readonly unit: string;
  /** The best of the others is the smallest. */
  readonly isCost?: boolean;
}

const headlines: readonly Headline[] = [
  { bench: 'rpc', case: '100 B x64', text: 'calls, 100 B, 64 in flight', unit: '/s' },
  { bench: 'rpc', case: 'iot x64', text: 'calls, a device event both ways, 64 in flight', unit: '/s' },
  { bench: 'bus', case: '1:1 iot', text: 'device events from one node to another', unit: '/s' },
  { bench: 'bus', case: '1:10 iot', text: 'device events from one node to ten', unit: '/s' },
  { bench: 'local', case: 'exact 10', text: 'publishes inside one node', unit: '/s' },
  {
    bench: 'startup',
    case: 'third node',
    text: 'process start to joined',
    figure: 'joined ms',
    unit: ' ms',
    isCost: true,
  },
  {
    bench: 'failure',
    case: 'kill -9',
    text: 'events lost without a report',
    figure: 'untold',
    unit: '',
    isCost: true,
  },
];

/** The cases of a bench that the table shows. All contenders must run in them, because the table names the best one. */
export function headlinesOf(bench: string): string[] {
  return headlines.filter((headline) => headline.bench === bench).map((headline) => headline.case);
}

/** The table as Markdown, from the newest lines; a sentence when none of its cases was measured. */
export function digestText(lines: readonly Line[]): string {
  const rows = headlines.flatMap((headline) => rowOf(headline, lines));
  if (rows.length === 0) return 'Nothing was measured yet.';
  const first = lines.find((line) => line.kind === 'figure');
  const where = first === undefined ? '' : `${first.cpu}, ${first.cores.toString()} cores, Node ${first.node}`;
  return [
    '| | scalebus | bare sockets | best other system | bench |',
    '| --- | ---: | ---: | ---: | --- |',
    ...rows,
    '',
    `Medians of one run on one machine (${where}); compare inside a row.`,
    'Bold is the better of scalebus and the best other system.',
  ].join('\n');
}

/** Puts the table between the marks; returns the text as it is when it has none. */
export function withDigest(readme: string, digest: string): string {
  const begin = readme.indexOf(digestMarks.begin);
  const end = readme.indexOf(digestMarks.end);
  if (begin < 0 || end < begin) return readme;
  return `${readme.slice(0, begin + digestMarks.begin.length)}\n\n${digest}\n\n${readme.slice(end)}`;
}

/** Returns the trimmed text between the marks; `undefined` if there are no marks. */
export function findDigest(readme: string): string | undefined {
  const begin = readme.indexOf(digestMarks.begin);
  const end = readme.indexOf(digestMarks.end);
  return begin < 0 || end < begin ? undefined : readme.slice(begin + digestMarks.begin.length, end).trim();
}

function rowOf(headline: Headline, lines: readonly Line[]): string[] {
  const all = lines.filter((line) => line.bench === headline.bench && line.case === headline.case);
  const mine = all.filter((line) => line.kind === 'figure');
  const valueOf = (line: FigureLine | undefined): number | undefined =>
    headline.figure === undefined ? line?.opsPerSec : line?.figures?.[headline.figure];
  const ours = valueOf(mine.find(({ peer }) => peer === 'scalebus'));
  if (ours === undefined) return [];
  const limit = valueOf(mine.find(({ peer }) => peer === 'limit'));
  const others = mine
    .filter(({ peer }) => isOther(peer))
    .flatMap((line) => {
      const value = valueOf(line);
      return value === undefined ? [] : [{ peer: line.peer, value }];
    })
    .toSorted((left, right) => (headline.isCost === true ? left.value - right.value : right.value - left.value));
  // The best system is named only if all installed systems were measured.
  const isWhole = !all.some((line) => line.kind === 'skipped' && line.why === budgetSpent);
  const best = isWhole ? others[0] : undefined;
  // Equal ones both win.
  const wins = (value: number, than: number): boolean => (headline.isCost === true ? value <= than : value >= than);
  const text = (value: number, isBest = false): string => bold(`${amount(value)}${headline.unit}`, isBest);
  const cells = [
    headline.text,
    text(ours, best !== undefined && wins(ours, best.value)),
    limit === undefined ? '' : text(limit),
    best === undefined ? '' : `${text(best.value, wins(best.value, ours))} (${best.peer})`,
    `\`${headline.bench} --case '${headline.case}'\``,
  ];
  return [`| ${cells.join(' | ')} |`];
}

/** The section "Speed" in the README of the package: a chart of the systems between which a reader chooses, and the table. */
import { ordinaryCase } from '../goals.ts';
import type { Line } from './lines.ts';
import { comparisons, listCompared, peerLabels, speedTable } from './speed-table.ts';
import { type BarGroup, plotSvg } from './svg.ts';
import { amount, toDigits } from './table.ts';
import { findFigure, findResult } from './verdicts.ts';

interface Rates {
  readonly title: string;
  readonly bench: string;
  readonly case: string;
  readonly peers: readonly string[];
}

/** The chart, by its path from the folder `bench`. */
export const chartPath = 'plots/headline.svg';

const rates: readonly Rates[] = [
  {
    title: 'Calls, 100 B, 64 in flight',
    bench: 'rpc',
    case: '100 B x64',
    peers: ['rsocket-java', 'nats-go', 'moleculer', 'nats'],
  },
  {
    title: 'Device events to another process',
    bench: 'bus',
    case: '1:1 iot',
    peers: ['nats-batched', 'zeromq-batched', 'nats-msgpackr', 'moleculer'],
  },
  {
    title: 'Records to a stream with three replicas and fsync',
    bench: 'copies',
    case: 'write, synced',
    peers: ['kafka', 'jetstream'],
  },
];

const nothingText = 'Nothing was measured yet.';

/** The cases of a bench that the README shows. All contenders must run in them, because it names the best one. */
export function headlinesOf(bench: string): string[] {
  return [...new Set([...comparisons, ...rates].flatMap((one) => (one.bench === bench ? one.case : [])))];
}

/** The chart of the rates, as SVG. */
export function comparisonChart(lines: readonly Line[]): string {
  const title = 'Operations per second (more is better; each group has its own scale)';
  return plotSvg({ title, groups: listGroups(lines), caption: listRuns(rates, lines) });
}

/** The chart and the table as Markdown, from the newest lines. */
export function comparisonText(lines: readonly Line[]): string {
  const described = listGroups(lines).map(
    ({ title, bars }) => `${title}: ${bars.map(({ label, text }) => `${text} (${label})`).join(', ')}.`,
  );
  const forwarding = findForwardingText(lines);
  const parts = [
    ...(described.length === 0 ? [] : [`![Operations per second. ${described.join(' ')}](bench/${chartPath})`]),
    ...speedTable(lines),
    ...(forwarding === undefined ? [] : [forwarding]),
  ];
  if (parts.length === 0) return nothingText;
  const shown = [
    ...rates,
    ...listCompared(lines),
    ...(forwarding === undefined ? [] : [{ bench: 'plant', case: ordinaryCase }]),
  ];
  return [...parts, `Measured on ${listRuns(shown, lines).join('; ')}.`].join('\n\n');
}

/** Leads from the overview of the benchmarks to the figures, and from each of their rows to its case in the results. */
export function glanceText(lines: readonly Line[]): string {
  const rows = listCompared(lines).map(
    ({ rows: [[, label]], bench, case: name, own }) =>
      `| ${label} | [\`${bench}\`](RESULTS.md#${bench}) | ${name} | ${own.commit} |`,
  );
  if (rows.length === 0) return nothingText;
  return [
    '[Speed](../README.md#speed) in the README has the headline figures, each beside the best peer with a comparable guarantee. The results have the other contenders and figures of these cases:',
    '',
    '| row | results | case | commit |',
    '| --- | --- | --- | --- |',
    ...rows,
  ].join('\n');
}

function findForwardingText(lines: readonly Line[]): string | undefined {
  const [ours, theirs] = ['scalebus-three-nodes', 'mosquitto'].map((peer) => {
    const line = findResult(lines, 'plant', ordinaryCase, peer);
    if (line?.kind !== 'figure') return undefined;
    return { cores: findFigure(line, 'cores') ?? NaN, wait: `${toDigits(findFigure(line, 'p99 ms') ?? NaN)} ms` };
  });
  if (ours === undefined || theirs === undefined) return undefined;
  return `For the reports of 10,000 devices, three nodes take ${toDigits(ours.cores / theirs.cores)} times the CPU time of one mosquitto, which only forwards them and stores nothing, at a p99 of ${ours.wait} against its ${theirs.wait}.`;
}

function listRuns(cases: readonly Pick<Line, 'bench' | 'case'>[], lines: readonly Line[]): string[] {
  const shown = lines.filter((line) => cases.some((one) => one.bench === line.bench && one.case === line.case));
  const runs = shown.map(({ cpu, cores, node, commit }) => `${cpu}, ${cores} cores, Node.js ${node}, commit ${commit}`);
  return [...new Set(runs)];
}

/** A case without any result has no group. In the others a missing peer keeps its place, so that its absence shows. */
function listGroups(lines: readonly Line[]): BarGroup[] {
  return rates.flatMap(({ title, bench, case: name, peers }) => {
    if (findResult(lines, bench, name, 'scalebus') === undefined) return [];
    const bars = ['scalebus', ...peers].map((peer) => {
      const [label, line] = [peerLabels[peer] ?? peer, findResult(lines, bench, name, peer)];
      if (line?.kind === 'figure') return { label, value: line.opsPerSec ?? 0, text: amount(line.opsPerSec) };
      return { label, value: 0, text: line?.kind === 'failed' ? 'failed' : 'not measured' };
    });
    return [{ title, bars }];
  });
}

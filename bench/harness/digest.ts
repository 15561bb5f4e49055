/** The short table at the top of bench/README.md, and the marks between which the README of the package has its figures. */
import { toPlantCase } from '../goals.js';
import { budgetSpent, findRatio, type Line } from './lines.js';
import { isBeyondNoise, isWithinSpread } from './stats.js';
import { amount, bold, isOther } from './table.js';
import { findFigure, findResult, findSpread, waitText } from './verdicts.js';

/** The marks in README.md between which the report writes. */
export const digestMarks = {
  begin: '<!-- figures: generated from bench/page.jsonl; a change by hand is refused by a test -->',
  end: '<!-- /figures -->',
} as const;

interface Headline {
  readonly bench: string;
  readonly case: string;
  readonly text: string;
  /** The heading of the figure that is shown. A rate is better when it is larger, and any other figure when it is smaller. */
  readonly figure: string;
  readonly ours: string;
  /** No best system is named unless these were measured. */
  readonly needs: readonly string[];
  /** Systems that do less work than the row says. */
  readonly except?: readonly string[];
}

const rate = { figure: 'ops/s', ours: 'scalebus' };
const plant = { bench: 'plant', case: toPlantCase(3000), figure: 'CPU us' };

/** The table has at most five figures. */
const headlines: readonly Headline[] = [
  {
    ...plant,
    text: 'CPU for a report through broker, rule and stream, 3,000 a second, one node; the stack is mosquitto, Node.js and PostgreSQL',
    ours: 'scalebus-one-node',
    needs: ['stack'],
    except: ['mosquitto'],
  },
  {
    ...plant,
    text: 'the same with three replicas on three nodes; mosquitto stores nothing',
    ours: 'scalebus-three-nodes',
    needs: ['mosquitto'],
  },
  {
    bench: 'mqtt',
    case: 'pairs, QoS 1, singly',
    text: 'CPU for a single MQTT message at QoS 1',
    figure: 'CPU us',
    ours: 'scalebus',
    needs: ['mosquitto'],
  },
  {
    ...rate,
    bench: 'copies',
    case: 'write, synced',
    text: 'synced records to a stream with three replicas; JetStream waits for two disks, the others for three',
    needs: ['jetstream', 'kafka'],
  },
  { ...rate, bench: 'rpc', case: '100 B x64', text: 'calls, 100 B, 64 in flight', needs: ['rsocket-java', 'nats-go'] },
];

/** The cases of a bench that the table shows. All contenders must run in them, because the table names the best one. */
export function headlinesOf(bench: string): string[] {
  return headlines.filter((headline) => headline.bench === bench).map((headline) => headline.case);
}

/** The table as Markdown, from the newest lines; a sentence when none of its cases was measured. */
export function digestText(lines: readonly Line[]): string {
  const rows = headlines.flatMap((headline) => rowOf(headline, lines));
  if (rows.length === 0) return 'Nothing was measured yet.';
  const shown = lines.filter((line) => headlinesOf(line.bench).includes(line.case));
  const machines = new Set(shown.map(({ cpu, cores, node }) => `${cpu}, ${cores} cores, Node ${node}`));
  return [
    '| | scalebus | best other system | bench | commit |',
    '| --- | ---: | ---: | --- | --- |',
    ...rows,
    '',
    `Each row is from one run on one machine (${[...machines].join('; ')}); compare inside a row. Bold is the better figure. If the run has recorded its noise, and the noise can explain the difference, neither is bold.`,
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
  const { bench, figure, needs, except = [] } = headline;
  const all = lines.filter((line) => line.bench === bench && line.case === headline.case);
  const own = findResult(lines, bench, headline.case, headline.ours);
  if (own === undefined || own.kind === 'skipped') return [];
  const isRate = figure === 'ops/s';
  const ours = own.kind === 'figure' ? findFigure(own, figure) : undefined;
  const others = all
    .filter((line) => line.kind === 'figure')
    .filter(({ peer }) => isOther(peer) && !except.includes(peer))
    .flatMap((line) => {
      const value = findFigure(line, figure);
      return value === undefined ? [] : [{ peer: line.peer, value, line }];
    })
    .toSorted((left, right) => (isRate ? right.value - left.value : left.value - right.value));
  const isWhole =
    needs.every((name) => others.some(({ peer }) => peer === name)) &&
    !all.some((line) => line.kind === 'skipped' && line.why === budgetSpent);
  const best = isWhole ? others[0] : undefined;
  const spreads = [findSpread(own, figure), findSpread(best?.line, figure)];
  const ratio = findRatio(own, best?.line, figure);
  const isClear = (value: number, than: number): boolean =>
    ratio === undefined ? !isWithinSpread(value, than, spreads) : isBeyondNoise(ratio);
  // Equal ones both win.
  const wins = (value: number, than: number): boolean =>
    (isRate ? value >= than : value <= than) && isClear(value, than);
  const text = (value: number, isBest: boolean): string => bold(`${amount(value)}${isRate ? '/s' : ' µs'}`, isBest);
  const cells = [
    headline.text,
    ours === undefined ? 'failed' : text(ours, best !== undefined && wins(ours, best.value)) + waitText(own, figure),
    best === undefined
      ? 'not all measured'
      : `${text(best.value, ours === undefined || wins(best.value, ours))}${waitText(best.line, figure)} (${best.peer})`,
    `\`${bench}\``,
    own.commit,
  ];
  return [`| ${cells.join(' | ')} |`];
}

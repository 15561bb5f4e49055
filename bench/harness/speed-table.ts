/** The table in the README of the package: scalebus beside the best peer with a comparable guarantee, whichever of them wins. */
import { jobCases, ordinaryCase, shortLingerCase, shortLingerMs, stormCase } from '../goals.ts';
import { budgetSpent, type FigureLine, findRatio, type Line } from './lines.ts';
import { isBeyondNoise, isWithinSpread } from './stats.ts';
import { amount, bold, isOther, toDigits } from './table.ts';
import { findFigure, findResult, findSpread } from './verdicts.ts';

/** One case of the results, which has one row for each of its figures. */
export interface Comparison {
  readonly bench: string;
  readonly case: string;
  readonly ours: string;
  /** The strongest known peer. Without its figures the rows are omitted, because a weaker peer would flatter scalebus. */
  readonly rival: string;
  /** Peers that promise less than scalebus does in this case. */
  readonly weaker?: readonly string[];
  /** The label of each row, by its figure. The first figure decides which peer is the best. */
  readonly rows: readonly [Row, ...Row[]];
  /** What a reader must know below the table. */
  readonly note?: string;
}

type Row = readonly [figure: keyof typeof formats, label: string];

/** A comparison that has figures. */
export interface Compared extends Comparison {
  readonly own: Line;
  readonly best: FigureLine;
}

const formats = {
  'ops/s': amount,
  cores: toDigits,
  'p99 ms': (value: number) => `${toDigits(value)} ms`,
  'served s': (value: number) => `${toDigits(value)} s`,
};

/** What a reader calls each contender, by its name in the results. */
export const peerLabels: Readonly<Record<string, string>> = {
  'nats-go': 'NATS, Go clients',
  nats: 'NATS, Node.js clients',
  'nats-batched': 'NATS, batched by the app',
  'nats-msgpackr': 'NATS, MessagePack',
  'nats-synced': 'NATS JetStream with fsync',
  'zeromq-batched': 'ZeroMQ, batched by the app',
  moleculer: 'Moleculer',
  kafka: 'Kafka',
  jetstream: 'JetStream, two of three disks',
  rabbitmq: 'RabbitMQ',
  'rabbitmq-quorum': 'RabbitMQ with replicated sessions',
  'bullmq-synced': 'BullMQ, Redis with fsync',
};

/** A single run has no spread of its own, and two runs on a shared machine can differ by this much. */
const singleRunSpread = 1 / 3;

const ofFleet = {
  rival: 'rabbitmq',
  weaker: ['mosquitto', 'nats'],
  note: 'The fleet has 10,000 MQTT devices that report once a minute, which makes 167 reports a second. Three nodes sync each report on two disks or more before they acknowledge it. scalebus also checks a model, runs an alarm rule and keeps a history, which the peer does not. Each figure of the fleet is a single run, and busy cores are those of all nodes together. The peer never waits for a batch, so its two sets of figures are two runs with the same settings.',
};
const ofReports = { ...ofFleet, bench: 'plant', ours: 'scalebus-three-nodes' };
const ofJobs = { bench: 'jobs', ours: 'scalebus', rival: 'bullmq-synced', weaker: ['bullmq-unsynced'] };
/** A longer wait lowers the CPU time, so the two rows always stand together. */
const waitRow: Row = ['p99 ms', '… at this p99 of the acknowledgement'];

/** In the order of the table. */
export const comparisons: readonly Comparison[] = [
  {
    bench: 'rpc',
    case: '100 B x64',
    ours: 'scalebus',
    rival: 'rsocket-java',
    rows: [['ops/s', 'Calls per second, 64 in flight']],
  },
  {
    bench: 'bus',
    case: '1:10 iot',
    ours: 'scalebus',
    rival: 'nats-batched',
    rows: [['ops/s', 'Events per second, each to ten processes']],
  },
  { ...ofReports, case: ordinaryCase, rows: [['cores', 'Replicated reports of a fleet: busy cores'], waitRow] },
  {
    ...ofReports,
    case: shortLingerCase,
    rows: [['cores', `Reports with \`lingerMax: ${shortLingerMs}ms\`: busy cores`], waitRow],
  },
  {
    ...ofFleet,
    bench: 'storms',
    case: stormCase,
    ours: 'scalebus',
    rows: [['served s', 'Time until the fleet is back after all nodes are killed']],
  },
  { ...ofJobs, case: jobCases.single, rows: [['ops/s', 'Durable jobs per second, each started separately']] },
  { ...ofJobs, case: jobCases.batches, rows: [['ops/s', 'Durable jobs per second, started in batches']] },
];

/** The comparisons for which both sides have a result. A failure of scalebus is a result. */
export function listCompared(lines: readonly Line[]): Compared[] {
  return comparisons.flatMap((comparison) => {
    const { bench, case: name, ours, rival, weaker = [] } = comparison;
    const [[figure]] = comparison.rows;
    const own = findResult(lines, bench, name, ours);
    const all = lines.filter((line) => line.bench === bench && line.case === name);
    const peers = all
      .filter((line) => line.kind === 'figure')
      .filter(({ peer }) => isOther(peer) && !weaker.includes(peer))
      .toSorted((left, right) => toCost(left, figure) - toCost(right, figure));
    const [best] = peers;
    const isWhole =
      peers.some(({ peer }) => peer === rival) &&
      !all.some((line) => line.kind === 'skipped' && line.why === budgetSpent);
    if (own === undefined || own.kind === 'skipped' || best === undefined || !isWhole) return [];
    return [{ ...comparison, own, best }];
  });
}

/** The table and its notes as paragraphs of Markdown; none if no row has figures. */
export function speedTable(lines: readonly Line[]): string[] {
  const compared = listCompared(lines);
  if (compared.length === 0) return [];
  const rows = compared.flatMap((one) => one.rows.map((row) => `| ${toCells(one, row).join(' | ')} |`));
  return [
    ['| | scalebus | peer | best comparable peer |', '| --- | ---: | ---: | --- |', ...rows].join('\n'),
    [
      'Bold is the better figure, unless noise can explain the difference.',
      ...new Set(compared.flatMap(({ note }) => note ?? [])),
    ].join(' '),
  ];
}

function toCells({ own, best }: Compared, [figure, label]: Row): string[] {
  const peer = peerLabels[best.peer] ?? best.peer;
  if (own.kind !== 'figure') return [label, 'failed', bold(toText(best, figure), true), peer];
  const lead = findLead(own, best, figure);
  return [label, bold(toText(own, figure), lead > 0), bold(toText(best, figure), lead < 0), peer];
}

/** Positive if scalebus is better, negative if the peer is, and 0 if noise can explain the difference. */
function findLead(own: FigureLine, peer: FigureLine, figure: string): number {
  const [ours, theirs] = [toCost(own, figure), toCost(peer, figure)];
  if (ours === theirs) return 0;
  const ratio = findRatio(own, peer, figure);
  const spreads = [own, peer].map((line) => (line.rounds > 1 ? findSpread(line, figure) : singleRunSpread));
  const isClear = ratio === undefined ? !isWithinSpread(ours, theirs, spreads) : isBeyondNoise(ratio);
  return isClear ? Math.sign(theirs - ours) : 0;
}

/** Less is better. A fleet that was not served within the limit has no figure, and is the worst. */
function toCost(line: FigureLine, figure: string): number {
  const value = findFigure(line, figure);
  if (value === undefined) return Infinity;
  return figure === 'ops/s' ? 1 / value : value;
}

function toText(line: FigureLine, figure: Row[0]): string {
  const value = findFigure(line, figure);
  if (value !== undefined) return formats[figure](value);
  const watchedS = findFigure(line, 'length s');
  return watchedS === undefined ? 'not measured' : `over ${toDigits(watchedS, 'floor')} s`;
}

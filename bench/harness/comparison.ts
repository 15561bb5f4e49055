/** The chart and the table in the README of the package: the systems between which a reader chooses, whichever of them wins. */
import { highestCase, ordinaryCase, toPlantCase } from '../goals.js';
import type { Line } from './lines.js';
import { type Bar, plotSvg } from './svg.js';
import { amount, toDigits } from './table.js';
import { findFigure, findResult, waitText } from './verdicts.js';

interface Row {
  readonly text: string;
  readonly bench: string;
  readonly case: string;
  /** What a reader calls each contender, by its name in the results. Ours is the first. */
  readonly names: Readonly<Record<string, string>>;
}

/** The chart, by its path from the folder `bench`. */
export const chartPath = 'plots/headline.svg';

/** It stands with each table that has the CPU time of reports. */
export const tradeText =
  'The p99 is the wait for an acknowledgement. With replicas, reports from slow senders wait up to `lingerMax` (200 ms by default) for a larger batch, which saves CPU time.';

const rates: readonly Row[] = [
  {
    text: 'Calls, 100 B, 64 in flight',
    bench: 'rpc',
    case: '100 B x64',
    names: {
      scalebus: 'scalebus',
      'rsocket-java': 'rsocket-java',
      'nats-go': 'NATS, Go clients',
      moleculer: 'Moleculer',
      nats: 'NATS, Node.js clients',
    },
  },
  {
    text: 'Device events to another process',
    bench: 'bus',
    case: '1:1 iot',
    names: {
      scalebus: 'scalebus',
      'nats-batched': 'NATS, batched by the app',
      'zeromq-batched': 'ZeroMQ, batched by the app',
      'nats-msgpackr': 'NATS, MessagePack',
      moleculer: 'Moleculer',
    },
  },
  {
    text: 'Records to a stream with three replicas and fsync',
    bench: 'copies',
    case: 'write, synced',
    names: { scalebus: 'scalebus', kafka: 'Kafka', jetstream: 'JetStream, two of three disks' },
  },
];

const stack = 'mosquitto, Node.js and PostgreSQL';
const reports = { bench: 'plant', case: toPlantCase(3000) };
const brokers = { bench: 'mqtt', names: { scalebus: '', mosquitto: 'mosquitto', aedes: 'Aedes' } };
const costs: readonly Row[] = [
  { ...brokers, text: 'an MQTT message at QoS 1', case: 'pairs, QoS 1, singly' },
  { ...brokers, text: 'the same to a persistent session', case: 'pairs, QoS 1, singly, persistent' },
  { ...reports, text: 'a report through broker, rule and storage', names: { 'scalebus-one-node': '', stack } },
  {
    ...reports,
    text: 'the same with three replicas',
    names: { 'scalebus-three-nodes': '', stack: 'as above, without replicas', mosquitto: 'mosquitto alone' },
  },
];

const highest: Row = {
  text: 'The highest sustained rates, in reports per second, are about',
  bench: 'plant',
  case: highestCase,
  names: {
    'scalebus-one-node': 'one node',
    'scalebus-three-nodes': 'three nodes that share the machine',
    stack: `${stack}; a lower bound`,
  },
};

const ordinary: Row = {
  text: 'When 10,000 devices report once a minute to three nodes with a rule and a history, the nodes together use',
  bench: 'plant',
  case: ordinaryCase,
  names: {
    'scalebus-three-nodes': '',
    'scalebus-0.2.0': 'release 0.2.0',
    limit: 'bare Node.js without failover, sessions or queries',
  },
};

/** The chart of the rates, as SVG. */
export function comparisonChart(lines: readonly Line[]): string {
  const groups = rates.map((row) => ({ title: row.text, bars: listResults(row, lines, 'ops/s') }));
  const title = 'Operations per second (more is better; each group has its own scale)';
  return plotSvg({ title, groups, caption: listRuns(rates, lines) });
}

/** The chart and the table of CPU times as Markdown, from the newest lines. */
export function comparisonText(lines: readonly Line[]): string {
  const described = rates.map((row) => `${row.text}: ${listCells(row, lines, 'ops/s').join(', ')}.`);
  const rows = costs.map((row) => {
    const [ours, ...others] = listCells(row, lines, 'CPU us');
    return `| ${row.text} | ${ours} | ${others.join(', ')} |`;
  });
  return [
    `![Operations per second. ${described.join(' ')}](bench/${chartPath})`,
    '',
    '| CPU time (less is better) | scalebus | others |',
    '| --- | --- | --- |',
    ...rows,
    '',
    `The last two rows are for 3,000 reports per second, on one node and on three. Only the three nodes wait for an fsync before they acknowledge. ${tradeText}`,
    '',
    `${highest.text} ${new Intl.ListFormat('en-GB').format(listCells(highest, lines, 'reports/s'))}.`,
    `${ordinary.text} ${listCells(ordinary, lines, 'cores')[0]}.`,
    '',
    `Measured on ${listRuns([...rates, ...costs, highest, ordinary], lines).join('; ')}.`,
  ].join('\n');
}

/** The ordinary fleet with all its contenders, as a paragraph. */
export function ordinaryText(lines: readonly Line[]): string {
  return [`${ordinary.text}:`, '', ...listCells(ordinary, lines, 'cores').map((cell) => `- ${cell}`)].join('\n');
}

function listRuns(rows: readonly Row[], lines: readonly Line[]): string[] {
  const shown = lines.filter((line) => rows.some((row) => row.bench === line.bench && row.case === line.case));
  const runs = shown.map(({ cpu, cores, node, commit }) => `${cpu}, ${cores} cores, Node.js ${node}, commit ${commit}`);
  return [...new Set(runs)];
}

function listResults(row: Row, lines: readonly Line[], figure: string): Bar[] {
  return Object.entries(row.names).map(([peer, label]) => {
    const line = findResult(lines, row.bench, row.case, peer);
    if (line?.kind !== 'figure') return { label, value: 0, text: line?.kind === 'failed' ? 'failed' : 'not measured' };
    const value = findFigure(line, figure) ?? 0;
    const unit = { 'CPU us': ' µs', cores: ` cores and ${amount(findFigure(line, 'MiB'))} MiB` }[figure] ?? '';
    // The search for the highest rate has steps of a quarter, and rounding up would name a rate that was not held.
    const digits = figure === 'reports/s' ? toDigits(value, 'floor') : amount(value);
    return { label, value, text: digits + unit + waitText(line, figure) };
  });
}

function listCells(row: Row, lines: readonly Line[], figure: string): string[] {
  return listResults(row, lines, figure).map(({ label, text }) => (label === '' ? text : `${text} (${label})`));
}

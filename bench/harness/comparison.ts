/** The table in the README of the package: the systems between which a reader chooses, whichever of them wins. */
import { ordinaryCase, toPlantCase } from '../goals.js';
import type { FigureLine, Line } from './lines.js';
import { amount } from './table.js';
import { findFigure, findResult, waitText } from './verdicts.js';

interface Row {
  readonly text: string;
  readonly bench: string;
  readonly case: string;
  readonly figure: string;
  /** What a reader calls each contender, by its name in the results. Ours begin with `scalebus`. */
  readonly names: Readonly<Record<string, string>>;
}

const rate = 'ops/s';
const events = {
  scalebus: '',
  moleculer: 'Moleculer',
  nats: 'NATS',
  'nats-batched': 'NATS, batched by the application',
};
const plant = {
  'scalebus-one-node': 'one node',
  'scalebus-three-nodes': 'three replicas',
  stack: 'the stack',
  mosquitto: 'mosquitto alone',
};

const ordinary: Row = {
  text: 'ordinary fleet: 10,000 devices report once a minute to three nodes with a rule and a history',
  bench: 'plant',
  case: ordinaryCase,
  figure: 'cores',
  names: {
    'scalebus-three-nodes': '',
    'scalebus-0.2.0': 'release 0.2.0',
    limit: 'bare Node.js without failover, sessions or queries',
  },
};

/** It stands with each table that has the CPU time of reports. */
export const tradeText =
  'The p99 is that of the wait for an acknowledgement. A longer wait is a trade for less CPU time: with replicas, the reports of slow senders wait up to `lingerMax` (200 ms by default) for a larger batch.';

const rows: readonly Row[] = [
  {
    text: 'calls a second, 100 B, 64 in flight',
    bench: 'rpc',
    case: '100 B x64',
    figure: rate,
    names: {
      scalebus: '',
      moleculer: 'Moleculer',
      nats: 'NATS',
      'nats-go': 'NATS with Go clients',
      'rsocket-java': 'rsocket-java',
    },
  },
  {
    text: 'calls a second, one at a time',
    bench: 'rpc',
    case: '100 B x1',
    figure: rate,
    names: {
      scalebus: '',
      'moleculer-notepack': 'Moleculer with Notepack',
      nats: 'NATS',
      'rsocket-alpha.3': 'rsocket-js',
    },
  },
  { text: 'events a second, to one process', bench: 'bus', case: '1:1 iot', figure: rate, names: events },
  { text: 'events a second, to ten processes', bench: 'bus', case: '1:10 iot', figure: rate, names: events },
  {
    text: 'records a second to a stream with three replicas and fsync',
    bench: 'copies',
    case: 'write, synced',
    figure: rate,
    names: { scalebus: '', jetstream: 'JetStream, which waits for only two disks', kafka: 'Kafka' },
  },
  {
    text: 'capacity: MQTT reports a second through broker, rule and storage',
    bench: 'plant',
    case: 'highest rate of 3000 devices',
    figure: 'reports/s',
    names: plant,
  },
  {
    text: 'µs of CPU for each such report, at 3,000 a second (less is better)',
    bench: 'plant',
    case: toPlantCase(3000),
    figure: 'CPU us',
    names: plant,
  },
  ordinary,
];

/** The table as Markdown, from the newest lines. */
export function comparisonText(lines: readonly Line[]): string {
  const results = rows.map((row) => findResults(row, lines));
  const measured = results.flat().filter((line) => line !== undefined);
  const machines = new Set(measured.map(({ cpu, cores }) => `${cpu}, ${cores} cores`));
  return [
    '| work | scalebus | others | commit, Node.js |',
    '| --- | --- | --- | --- |',
    ...rows.map((row, at) => rowToText(row, results[at] ?? [])),
    '',
    `Compare only inside a row. The stack is mosquitto, Node.js and PostgreSQL; mosquitto alone stores nothing. ${tradeText} The machine: ${[...machines].join('; ')}.`,
  ].join('\n');
}

/** The row of the ordinary fleet as a paragraph. */
export function ordinaryText(lines: readonly Line[]): string {
  const results = findResults(ordinary, lines);
  const [own] = results;
  const figures = toCells(ordinary, results).map(({ text }) => `- ${text}`);
  return `The ${ordinary.text}. ${own === undefined ? 'It was not measured yet.' : `At ${own.commit}, on ${own.cpu}, the three take together:\n\n${figures.join('\n')}`}`;
}

function findResults(row: Row, lines: readonly Line[]): (Line | undefined)[] {
  return Object.keys(row.names).map((peer) => findResult(lines, row.bench, row.case, peer));
}

function valueText(line: FigureLine, figure: string): string {
  const memory = figure === 'cores' ? ` cores and ${amount(findFigure(line, 'MiB'))} MiB` : '';
  return amount(findFigure(line, figure)) + memory + waitText(line, figure);
}

function toCells({ figure, names }: Row, results: readonly (Line | undefined)[]): { isOurs: boolean; text: string }[] {
  return Object.entries(names).map(([peer, name], at) => {
    const line = results[at];
    const missing = line === undefined || line.kind === 'skipped' ? 'not measured' : 'failed';
    const value = line?.kind === 'figure' ? valueText(line, figure) : missing;
    return { isOurs: peer.startsWith('scalebus'), text: name === '' ? value : `${value} (${name})` };
  });
}

function rowToText(row: Row, results: readonly (Line | undefined)[]): string {
  const cells = toCells(row, results);
  const join = (isOurs: boolean): string =>
    cells.flatMap((cell) => (cell.isOurs === isOurs ? cell.text : [])).join(', ');
  const runs = new Set(results.flatMap((line) => (line === undefined ? [] : `${line.commit}, ${line.node}`)));
  return `| ${row.text} | ${join(true)} | ${join(false)} | ${[...runs].join('; ')} |`;
}

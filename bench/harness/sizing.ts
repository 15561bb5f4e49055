/** The table of docs/guide/sizing.md: measured fleets, and larger ones that are calculated from them. */
import { type Fleet, sizedFleets } from '../goals.ts';
import type { FigureLine, Line } from './lines.ts';
import { toDigits } from './table.ts';
import { findFigure, findResult } from './verdicts.ts';

/** The page with the table, from the root of the repository. */
export const sizingPath = 'docs/guide/sizing.md';

const nodes = 3;
/** The fleets of this size are the base of the calculated rows. */
const baseDevices = 10_000;
const calculatedDevices = [20_000, 40_000];
const readingsPerReport = 3;
/** The goal of the bench `history` for values with one or two decimals. */
const bytesPerReading = 4;
const monthSeconds = 30 * 86_400;

/** The table as Markdown, with the sentences that say where each column comes from. */
export function sizingText(lines: readonly Line[]): string {
  const measured = sizedFleets.flatMap((fleet) => {
    const line = findResult(lines, 'plant', fleet.title, 'scalebus-three-nodes');
    return line?.kind === 'figure' ? [{ fleet, line }] : [];
  });
  if (measured.length === 0) return 'No fleet was measured yet.';
  const bases = measured.filter(({ fleet }) => fleet.devices === baseDevices);
  const missing = sizedFleets.filter((one) => !measured.some(({ fleet }) => fleet === one));
  const runs = new Set(
    measured.map(({ line }) => `${line.cpu} with ${line.cores} cores, Node.js ${line.node}, commit ${line.commit}`),
  );
  return [
    '| devices | report interval | reports per second | busy cores per node | p99 of the acknowledgement | memory per node | 30 days of history per node | source |',
    '| ---: | ---: | ---: | ---: | ---: | ---: | ---: | --- |',
    ...measured.map(({ fleet, line }) => toRow(fleet.devices, fleet, line)),
    ...calculatedDevices.flatMap((devices) => bases.map(({ fleet, line }) => toRow(devices, fleet, line))),
    '',
    `The measured rows are averages over three nodes on one machine (${[...runs].join('; ')}).`,
    'Those nodes share the pages of Node.js itself, so a node on its own machine needs some more memory.',
    `The calculated rows scale the memory for ${toDigits(baseDevices)} devices in proportion, including the fixed cost of a node, so it is probably too high.`,
    'They have no CPU figure, because CPU time does not grow in proportion to the fleet.',
    `Disk space is always calculated, for ${readingsPerReport} readings per report and ${bytesPerReading} bytes per reading, which assumes values with one or two decimals.`,
    ...missing.map(
      ({ devices, intervalSeconds }) => `${toDigits(devices)} devices at ${intervalSeconds} s have no result.`,
    ),
  ].join('\n');
}

function toRow(devices: number, fleet: Fleet, line: FigureLine): string {
  const rate = devices / fleet.intervalSeconds;
  const perNode = (figure: string): number => ((findFigure(line, figure) ?? NaN) * devices) / fleet.devices / nodes;
  const isMeasured = devices === fleet.devices;
  const cells = [
    toDigits(devices),
    `${fleet.intervalSeconds} s`,
    toDigits(rate),
    isMeasured ? toDigits(perNode('cores')) : '',
    isMeasured ? `${toDigits(findFigure(line, 'p99 ms') ?? NaN)} ms` : '',
    `${toDigits(perNode('MiB'))} MiB`,
    `${toDigits((rate * monthSeconds * readingsPerReport * bytesPerReading) / 1e9)} GB`,
    isMeasured ? 'measured' : 'calculated',
  ];
  return `| ${cells.join(' | ')} |`;
}

import pc from 'picocolors';
import { nodeNames } from './children.ts';
import type { View } from './process.ts';

/** What the live view shows. */
export interface Shown {
  /** The last report of the observer, and its age. */
  readonly view: View | undefined;
  readonly viewAgeMs: number;
  readonly fleet: { readonly connected: number; readonly reports: number; readonly commands: number } | undefined;
  /** Process ids of the running nodes, by name. */
  readonly processes: ReadonlyMap<string, number>;
  readonly urls: readonly string[];
  readonly consoleUrl?: string | undefined;
  readonly notes: readonly string[];
}

/** The observer reports twice a second. After this time without a report it is not running. */
const staleMs = 2000;
const linesOfAlarms = 4;
const linesOfNotes = 4;
const widths = [10, 10, 18, 10, 9];
/** A usual terminal has 80 columns. Longer lines would wrap and push the first ones out of sight. */
const columnsMax = 79;

/** The live view as lines that fit into 80 x 24. Their number never changes, so the view does not jump. */
export function viewLines(shown: Shown): string[] {
  const { fleet, notes } = shown;
  const view = shown.viewAgeMs > staleMs ? undefined : shown.view;
  const devices = fleet === undefined ? 'no devices yet' : `${fleet.connected} devices`;
  return [
    pc.bold('scalebus: three node processes, twenty devices on three transports, one bus'),
    `  console: ${pc.cyan(shown.consoleUrl ?? 'it is starting')}`,
    '',
    pc.dim(row('node', 'process', 'address', 'state', 'events')),
    ...nodeNames.map((name) => nodeLine(name, view, shown.processes.get(name))),
    pc.dim(`  ${shown.urls.join('  ')}`),
    `  ${devices}: ${fleet?.reports ?? 0} reports, ${fleet?.commands ?? 0} commands`,
    ...(view === undefined ? [pc.yellow('  the observer is starting'), ''] : seenLines(view)),
    '',
    pc.bold('  last alarms') + (view?.boiler === undefined ? '' : `    boiler b1: ${view.boiler}`),
    ...lastLines(view?.lastAlarms ?? [], linesOfAlarms, pc.red),
    '',
    ...lastLines(notes, linesOfNotes, pc.dim),
    pc.dim('  kill -9 one of the processes and watch; Ctrl-C ends everything'),
  ];
}

function seenLines({ seen, lastRoundTripsMs }: View): string[] {
  const commands = `${seen.acknowledged} commands done, ${seen.refused} refused`;
  return [
    `  the observer saw ${seen.reports} reports, ${seen.alarms} alarms, ${commands}`,
    `  rule to device and back: ${roundTrips(lastRoundTripsMs)}`,
  ];
}

function nodeLine(name: string, view: View | undefined, pid: number | undefined): string {
  const member = view?.members.find((one) => one.name === name);
  const rate = view?.rates[name];
  const process = pid === undefined ? 'ended' : 'running';
  const state = view === undefined ? process : (member?.status ?? 'starting');
  const line = row(
    name,
    String(pid ?? ''),
    member?.address ?? '',
    state,
    rate === undefined ? '' : `${rate.toFixed(1)}/s`,
  );
  return state === 'alive' ? line : pc.yellow(line);
}

function row(...cells: readonly string[]): string {
  return `  ${cells.map((cell, index) => cell.padEnd(widths[index] ?? 0)).join('')}`;
}

/** The last lines of a list, cut to the width of the terminal, with empty lines up to `count`. */
function lastLines(lines: readonly string[], count: number, color: (text: string) => string): string[] {
  const last = lines.slice(-count).map((line) => color(`  ${line}`.slice(0, columnsMax)));
  return [...last, ...Array.from({ length: count - last.length }, () => '')];
}

function roundTrips(valuesMs: readonly number[]): string {
  if (valuesMs.length === 0) return 'none yet';
  const sorted = [...valuesMs].toSorted((left, right) => left - right);
  const at = (share: number): string =>
    (sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))] ?? 0).toFixed(1);
  return `median ${at(0.5)} ms, p99 ${at(0.99)} ms`;
}

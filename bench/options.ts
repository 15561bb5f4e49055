/** Reads the command line. */
import { Command, InvalidArgumentError } from 'commander';
import { parsePayload, type Payload } from './payload.ts';
import { namesToText } from './profiling-tools.ts';

/** What was asked for; `undefined` leaves the choice to the bench. */
export interface BenchOptions {
  readonly bench: string | undefined;
  /** Names or families of contenders to compare with; `all` is every one. */
  readonly peers: readonly string[];
  /** False leaves scalebus out, to look at the others alone. */
  readonly ours: boolean;
  readonly payload: Payload | undefined;
  readonly concurrency: number | undefined;
  /** Of scalebus, `plant` runs only the cluster of this size. */
  readonly nodes: 1 | 3 | undefined;
  /** The minutes of a soak, which `plant` runs in place of its cases. */
  readonly soak: number | undefined;
  /** The size of the fleet of `history`. */
  readonly devices: number | undefined;
  /** The benches that `all` runs; `undefined` is every one. */
  readonly suites: readonly string[] | undefined;
  /** `all` runs only the cases of the goals. */
  readonly short: boolean;
  readonly rounds: number;
  readonly seconds: number;
  readonly warmSeconds: number;
  /** What the command line itself says. The headline cases have defaults of their own. */
  readonly lengths: { readonly rounds: number | undefined; readonly seconds: number | undefined };
  /** The time budget of the run. Contenders that no goal names then run one round. `undefined` means no limit. */
  readonly budgetSeconds: number | undefined;
  /** Runs only cases whose name contains it. */
  readonly only: string | undefined;
  readonly json: boolean;
  readonly smoke: boolean;
  readonly list: boolean;
  /** Folder for CPU profiles of the measured processes; such a run is slower and not kept. */
  readonly profileDir: string | undefined;
  /** Flags of Node for every measured process, with blanks between; such a run is not kept. */
  readonly nodeFlags: string | undefined;
}

/**
 * Returns true if the results may go on the page. Smoke runs, profiled runs and runs with Node flags are not
 * comparable.
 */
export function isKept({ smoke, profileDir, nodeFlags }: BenchOptions): boolean {
  return !smoke && profileDir === undefined && nodeFlags === undefined;
}

/** The lengths of a run, for the page. */
export function describeMethod({ seconds, warmSeconds }: BenchOptions): string {
  return `rounds of ${seconds} s after at least ${warmSeconds} s of warm-up`;
}

/** What a parse gives: options, or text for the user and an exit code. */
export type Parsed =
  | { readonly kind: 'run'; readonly options: BenchOptions }
  | { readonly kind: 'text'; readonly text: string; readonly exitCode: number };

/** The bench that runs if none is named. */
export const headlineName = 'headline';

/** The length of a soak that goes on the page. */
export const soakMinutes = 30;

const defaults = { rounds: 5, seconds: 3, warmSeconds: 1.5 };
/** With a budget many short rounds say more than few long ones. */
const budgeted = { rounds: 5, seconds: 1, warmSeconds: 0.7 };
/** The page has many cases. */
const ofPage = { ...budgeted, rounds: 3 };
/** Short enough for all benches together to end within a minute. */
const smoke = { rounds: 1, seconds: 0.2, warmSeconds: 0.1 };

interface Raw {
  readonly peers?: readonly string[];
  readonly ours: boolean;
  readonly payload?: Payload;
  readonly concurrency?: number;
  readonly nodes?: 1 | 3;
  readonly soak?: number | true;
  readonly devices?: number;
  readonly suites?: readonly string[];
  readonly short?: boolean;
  readonly rounds?: number;
  readonly seconds?: number;
  readonly warm?: number;
  readonly budgetMinutes?: number;
  readonly case?: string;
  readonly json?: boolean;
  readonly smoke?: boolean;
  readonly list?: boolean;
  readonly profile?: string;
  readonly nodeFlags?: string;
}

/** Parses arguments without the two that Node adds. `names` are the benches that exist. */
export function parseOptions(args: readonly string[], names: readonly string[]): Parsed {
  let text = '';
  const command = makeCommand(names)
    .exitOverride()
    .configureOutput({ writeOut: (out) => (text += out), writeErr: (out) => (text += out) });
  try {
    command.parse([...args], { from: 'user' });
  } catch (cause) {
    const exitCode = (cause as { readonly exitCode?: number }).exitCode ?? 1;
    return { kind: 'text', text, exitCode };
  }
  const raw = command.opts<Raw>();
  const [bench] = command.args;
  if (bench !== undefined && !names.includes(bench)) {
    const known = `benches: ${namesToText(names)}`;
    return { kind: 'text', text: `no bench is called ${bench}; ${known}\n`, exitCode: 1 };
  }
  const isHeadline = bench === undefined && raw.smoke !== true && raw.list !== true;
  return { kind: 'run', options: resolve(isHeadline ? headlineName : bench, raw) };
}

function resolve(bench: string | undefined, raw: Raw): BenchOptions {
  const isOneOf = (...names: string[]): boolean => names.includes(bench ?? '');
  const usual = isOneOf('all', headlineName, 'noise') ? ofPage : defaults;
  const given = raw.smoke === true ? smoke : raw.budgetMinutes === undefined ? usual : budgeted;
  const everybody = raw.budgetMinutes === undefined && !isOneOf('all', 'history', 'jobs') ? ['limit'] : ['all'];
  return {
    bench,
    peers: raw.smoke === true ? ['limit'] : (raw.peers ?? everybody),
    ours: raw.ours,
    payload: raw.payload,
    concurrency: raw.concurrency,
    nodes: raw.nodes,
    soak: raw.soak === true ? soakMinutes : raw.soak,
    devices: raw.devices,
    suites: raw.suites,
    short: raw.short === true,
    rounds: raw.rounds ?? given.rounds,
    seconds: raw.seconds ?? given.seconds,
    warmSeconds: raw.warm ?? given.warmSeconds,
    lengths: { rounds: raw.rounds, seconds: raw.seconds },
    budgetSeconds: raw.budgetMinutes === undefined ? undefined : raw.budgetMinutes * 60,
    only: raw.case,
    json: raw.json === true,
    smoke: raw.smoke === true,
    list: raw.list === true,
    profileDir: raw.profile,
    nodeFlags: raw.nodeFlags,
  };
}

function makeCommand(names: readonly string[]): Command {
  return new Command('bench')
    .description('Measures scalebus, the bare sockets and other systems in one run.')
    .argument('[bench]', `one of ${namesToText(names)} (${headlineName})`)
    .option('--peers <names>', 'whom to compare with, by name or family, or all (limit)', words)
    .option('--no-ours', 'leave scalebus out')
    .option('--payload <size>', 'iot, or bytes such as 100, 1KiB, 15MiB', payload)
    .option('--concurrency <n>', 'operations in flight', whole)
    .option('--nodes <n>', 'plant: only one node, or only three (both)', oneOrThree)
    .option('--soak [minutes]', `plant: a soak of three nodes in place of the cases (${soakMinutes})`, positive)
    .option('--devices <n>', 'history: the devices, with 10,000 reports each (2000)', whole)
    .option('--suites <names>', 'all: only these benches of the page', words)
    .option('--short', 'all: only the cases of the goals')
    .option('--rounds <n>', 'rounds in turn; figures are their median (5)', whole)
    .option('--seconds <s>', 'measured seconds of each round (3)', positive)
    .option('--warm <s>', 'seconds of warm-up before each (1.5)', positive)
    .option('--budget-minutes <m>', 'about how long it may take; compares with all unless --peers', positive)
    .option('--case <text>', 'only the cases whose name contains the text')
    .option('--json', 'print JSON lines only')
    .option('--smoke', 'scalebus and the limit only, short: checks answers, judges no time')
    .option('--profile <folder>', 'write CPU profiles of the measured processes there; the run is not kept')
    .option('--node-flags <flags>', 'flags of Node for every measured process; the run is not kept')
    .option('--list', 'list benches, profiling tools and contenders')
    .helpOption('--help', 'show this');
}

function words(text: string): readonly string[] {
  return text
    .split(',')
    .map((word) => word.trim())
    .filter((word) => word !== '');
}

function payload(text: string): Payload {
  try {
    return parsePayload(text);
  } catch {
    throw new InvalidArgumentError('Expected iot, or bytes such as 100, 1KiB, 15MiB.');
  }
}

function whole(text: string): number {
  const value = Number(text);
  if (!Number.isInteger(value) || value < 1) {
    throw new InvalidArgumentError('Expected an integer above zero.');
  }
  return value;
}

function oneOrThree(text: string): 1 | 3 {
  if (text !== '1' && text !== '3') throw new InvalidArgumentError('Expected 1 or 3.');
  return text === '1' ? 1 : 3;
}

function positive(text: string): number {
  const value = Number(text);
  if (!Number.isFinite(value) || value <= 0) {
    throw new InvalidArgumentError('Expected a number above zero.');
  }
  return value;
}

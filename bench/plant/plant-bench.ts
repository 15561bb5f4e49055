/** `npm run bench -- plant`: paced reports of devices through broker, model, alarm rule and stream, beside what users would build instead. */
import {
  allFleets,
  type Fleet,
  goals,
  highestCase,
  idleCase,
  listNeeded,
  ordinaryCase,
  toPlantCase,
} from '../goals.ts';
import { keepLines, type Outcome } from '../harness/lines.ts';
import { Sheet } from '../harness/sheet.ts';
import { median } from '../harness/stats.ts';
import { alignRows, tableText } from '../harness/table.ts';
import { judge, verdictRows } from '../harness/verdicts.ts';
import { type BenchOptions, describeMethod, isKept } from '../options.ts';
import {
  check,
  checkWithNewAlarms,
  type Costs,
  findLag,
  holds,
  measureIdle,
  measureLoad,
  OverloadError,
} from './costs.ts';
import { findHighestRate, rateMin } from './highest-rate.ts';
import {
  findMissing,
  isOurs,
  isReplicatedPeer,
  replicatedPeers,
  type Setup,
  type System,
  type SystemName,
  withSystem,
} from './systems.ts';

/** The value of each figure in each round. */
type Figures = { readonly [Name in keyof typeof headings]?: readonly number[] };

/** Runs the work with a new system, after its warm-up. */
type WithWarm = <Result>(work: (system: System) => Promise<Result>) => Promise<Result>;

/** One case, for which a system starts new. A text says how it fell behind a rate. */
interface Part extends Setup {
  readonly title: string;
  /** The warm-up ends when each device has reported. */
  readonly hasShortWarmUp?: boolean;
  measure(withWarm: WithWarm): Promise<Figures | string>;
}

interface Case extends Setup {
  readonly rate: number;
}

const cases: readonly Case[] = [
  { devices: 3000, rate: 500 },
  { devices: 3000, rate: 3000 },
  { devices: 3000, rate: 3400 },
  { devices: 3000, rate: 12_000 },
  { devices: 1500, rate: 3000 },
  { devices: 15_000, rate: 3000 },
  { devices: 3000, rate: 500, hasHistory: true },
  { devices: 3000, rate: 3000, hasHistory: true },
  { devices: 3000, rate: 500, lingerMaxMs: 0 },
  { devices: 3000, rate: 3000, lingerMaxMs: 0 },
  { devices: 1500, rate: 3000, lingerMaxMs: 0 },
  { devices: 15_000, rate: 3000, lingerMaxMs: 0 },
];
const smokeCase: Case = { devices: 100, rate: 500 };
export const lowRate = 500;
/** Each system and size gets the same warm-up, in which each device of the largest fleet reports once. */
export const warmSeconds = Math.max(...cases.map(({ devices }) => devices)) / lowRate;
const restSeconds = 20;
/** A node writes each changed device record within this time, and the limit writes two checkpoints. */
const cycleSeconds = { node: 33, limit: 10 };
export const peers: Readonly<Record<SystemName, string>> = {
  'three nodes': 'scalebus-three-nodes',
  'one node': 'scalebus-one-node',
  release: 'scalebus-0.2.0',
  limit: 'limit',
  mosquitto: 'mosquitto',
  stack: 'stack',
  rabbitmq: 'rabbitmq',
  'nats-synced': 'nats-synced',
};
const headings = {
  cores: 'cores',
  cpuUs: 'CPU us',
  p99Ms: 'p99 ms',
  memoryMiB: 'MiB',
  calls: 'reads and writes',
  syncs: 'syncs',
  idlePercent: '% of a core',
  rateMax: 'reports/s',
} as const;

/** It fails if scalebus or the bare limit loses a report or an alarm. */
export async function runPlantBench(options: BenchOptions): Promise<Outcome> {
  if (process.platform !== 'linux') {
    console.error('plant is left out: it reads the costs from /proc of Linux');
    return { lines: [], isBroken: true, isFailed: false };
  }
  const ofFleet = 'one long round for a fleet';
  const methods = listSystems(options)
    .flatMap((name) => listParts(name, options))
    .map(({ title }) =>
      allFleets.some((fleet) => fleet.title === title) ? ofFleet : describeMethod({ ...options, warmSeconds }),
    );
  const sheet = new Sheet('plant', [...new Set(methods)].join(', and '));
  const found = new Map<string, Record<string, number>>();
  let isFailed = false;
  for (const name of listSystems(options)) {
    for (const part of listParts(name, options)) {
      const { title } = part;
      console.error(`plant ${title}, ${name}`);
      const result = await runPart(name, part, options);
      if ('why' in result) {
        console.error(`${name}: ${result.kind}: ${result.why}`);
        sheet.addAbsent(result.kind, title, peers[name], result.why);
        isFailed ||= result.kind === 'failed' && (isOurs(name) || name === 'limit');
        continue;
      }
      const { figures } = result;
      found.set(
        `${title}: ${name}`,
        typeof figures === 'string' ? { cpuUs: Infinity, p99Ms: Infinity } : toMedians(figures),
      );
      if (typeof figures === 'string') sheet.addAbsent('failed', title, peers[name], figures);
      else sheet.addFigures(title, peers[name], withHeadings(figures), figures.cpuUs?.length ?? 1);
    }
  }
  show(sheet, found, options);
  if (isKept(options)) keepLines('plant', sheet.lines);
  return { lines: sheet.lines, isBroken: false, isFailed };
}

/** Gives the figures, or says why the part did not come to its end. */
async function runPart(
  name: SystemName,
  part: Part,
  { smoke }: BenchOptions,
): Promise<{ figures: Figures | string } | { kind: 'skipped' | 'failed'; why: string }> {
  const why = findMissing(name);
  if (why !== undefined) return { kind: 'skipped', why };
  const withWarm: WithWarm = (work) =>
    withSystem(name, part, async (system) => {
      await measureLoad(system, {
        rate: lowRate,
        seconds: smoke || part.hasShortWarmUp === true ? part.devices / lowRate : warmSeconds,
      });
      // A peer that is set up wrongly would acknowledge without storing, so it is checked before it is measured too.
      if (isReplicatedPeer(name)) await check(system, part.devices);
      return work(system);
    });
  try {
    return { figures: await part.measure(withWarm) };
  } catch (cause) {
    if (cause instanceof OverloadError) return { figures: toNotHeld(cause.message) };
    return { kind: 'failed', why: cause instanceof Error ? cause.message : String(cause) };
  }
}

function titleOf({ devices, rate, lingerMaxMs, hasHistory = false }: Case): string {
  return `${toPlantCase(rate, devices, lingerMaxMs)}${hasHistory ? ', with history' : ''}`;
}

function listSystems({ ours, peers: names, smoke, nodes }: BenchOptions): readonly SystemName[] {
  const wanted = (['release', 'limit', 'mosquitto', 'stack', ...replicatedPeers] as const).filter(
    (name) => names.includes('all') || names.includes(name),
  );
  // A smoke run shares the machine with tests, and three new nodes would fight them for it.
  const sizes = nodes === undefined ? (smoke ? [1] : [3, 1]) : [nodes];
  const own = sizes.map((size): SystemName => (size === 1 ? 'one node' : 'three nodes'));
  return [...(ours ? own : []), ...wanted];
}

function listParts(name: SystemName, options: BenchOptions): readonly Part[] {
  const { only = '', smoke, short } = options;
  const isChosen = (title: string): boolean =>
    !smoke && title.includes(only) && (!short || listNeeded('plant', title).includes(peers[name]));
  const hasReplicas = ['three nodes', 'release', 'limit'].includes(name) || isReplicatedPeer(name);
  const takesPart = ({ title, lingerMaxMs }: Fleet): boolean => {
    if (lingerMaxMs !== undefined) return hasReplicas && name !== 'release';
    return title === ordinaryCase
      ? hasReplicas || name === 'mosquitto'
      : name === 'three nodes' || isReplicatedPeer(name);
  };
  const fleets = allFleets
    .filter(takesPart)
    .filter(({ title }) => only === title || isChosen(title))
    .map((fleet) => toFleetPart(fleet, name, options));
  if (name === 'release' || allFleets.some(({ title }) => title === only)) return fleets;
  const possible = cases.filter(
    ({ hasHistory = false, lingerMaxMs }) =>
      (!hasHistory || isOurs(name)) && (lingerMaxMs === undefined || hasReplicas),
  );
  const chosen = smoke
    ? [{ ...smokeCase, hasHistory: isOurs(name) }]
    : possible.filter((one) => isChosen(titleOf(one)));
  const parts = chosen.map((one): Part => ({
    ...one,
    title: titleOf(one),
    measure: (withWarm) => withWarm((system) => measureCase(system, one, options)),
  }));
  if (name === 'three nodes' && isChosen(idleCase)) {
    parts.push({ devices: 1000, title: idleCase, measure: (withWarm) => withWarm(measureRest) });
  }
  if (isChosen(highestCase)) parts.push({ devices: 3000, title: highestCase, measure: measureHighest });
  return [...fleets, ...parts];
}

/** It has one round of whole cycles, because the median of short rounds would leave out periodic work. */
function toFleetPart(fleet: Fleet, name: SystemName, { smoke }: BenchOptions): Part {
  const rate = fleet.devices / fleet.intervalSeconds;
  const [devices, seconds] = smoke ? [300, 2] : [fleet.devices, cycleSeconds[name === 'limit' ? name : 'node']];
  const measure = async (system: System): Promise<Figures> => {
    // After this cycle, the round inherits as much unwritten work as it leaves.
    await measureLoad(system, { rate, seconds });
    const costs = await measureLoad(system, { rate, seconds: 2 * seconds });
    await checkWithNewAlarms(system, devices);
    return { cores: [(costs.cpuUs * rate) / 1e6], ...toFigures([costs]) };
  };
  const setup = { devices, hasSessions: true, hasHistory: true, hasStream: false };
  return {
    ...setup,
    title: fleet.title,
    ...(fleet.lingerMaxMs !== undefined && { lingerMaxMs: fleet.lingerMaxMs }),
    hasShortWarmUp: fleet.title === ordinaryCase || fleet.lingerMaxMs !== undefined,
    measure: (withWarm) => withWarm(measure),
  };
}

async function measureCase(
  system: System,
  { devices, rate }: Case,
  { rounds, seconds, smoke }: BenchOptions,
): Promise<Figures | string> {
  const lag = smoke ? undefined : await climb(system, rate);
  if (lag !== undefined) {
    await check(system, devices);
    return toNotHeld(lag);
  }
  const samples: Costs[] = [];
  while (samples.length < rounds) samples.push(await measureLoad(system, { rate, seconds }));
  // Not before the rounds: the garbage of the check would be collected in them, and a pause lets the system catch up on later writes.
  await checkWithNewAlarms(system, devices);
  return toFigures(samples);
}

function toFigures(samples: readonly Costs[]): Figures {
  const list = (name: keyof Costs): [string, number[]] => [name, samples.map((sample) => sample[name])];
  const figures = (['cpuUs', 'p99Ms', 'memoryMiB', 'calls', 'syncs'] as const).map(list);
  return Object.fromEntries(figures.filter(([name, values]) => name !== 'syncs' || !values.some(Number.isNaN)));
}

export function toNotHeld(lag: string): string {
  return `it does not hold this rate (${lag})`;
}

/** Short loads come first, because a backlog of many seconds would end the connections. */
export async function climb(system: System, rate: number): Promise<string | undefined> {
  for (const seconds of [1, 3, 6]) {
    const lag = await findLag(system, { rate, seconds });
    if (lag !== undefined) return lag;
  }
  return undefined;
}

/** Each device has reported, and what that has begun is over. */
async function measureRest(system: System): Promise<Figures> {
  await measureIdle(system, restSeconds);
  return { idlePercent: [await measureIdle(system, restSeconds)] };
}

async function measureHighest(withWarm: WithWarm): Promise<Figures | string> {
  const rateMax = await findHighestRate(lowRate, (work) =>
    withWarm((system) => work({ holds: (load) => holds(system, load), check: () => checkWithNewAlarms(system, 3000) })),
  );
  return rateMax === undefined ? `it holds no rate of ${rateMin} a second or more` : { rateMax: [rateMax] };
}

function toMedians(figures: Figures): Record<string, number> {
  return Object.fromEntries(Object.entries(figures).map(([name, values]) => [name, median(values)]));
}

export function withHeadings<Value>(figures: { readonly [Name in keyof Figures]?: Value }): Record<string, Value> {
  return Object.fromEntries(Object.entries(figures).map(([name, value]) => [headings[name as keyof Figures], value]));
}

function show({ lines }: Sheet, found: ReadonlyMap<string, Record<string, number>>, { json }: BenchOptions): void {
  const verdicts = goals.map((goal) => judge(goal, lines)).filter(({ result }) => result !== 'not measured');
  if (json) {
    const judged = verdicts.map(({ goal, value = Infinity }) => ({
      goal: goal.text,
      value,
      most: 'atMost' in goal ? goal.atMost : undefined,
    }));
    console.log(JSON.stringify({ bench: 'plant', figures: Object.fromEntries(found), goals: judged }));
    return;
  }
  const sorted = lines.toSorted((left, right) => left.case.localeCompare(right.case, 'en', { numeric: true }));
  console.log(`plant (CPU, calls and syncs of all processes, for one report)\n${tableText(sorted)}\n`);
  if (verdicts.length > 0) console.log(alignRows(verdictRows(verdicts)));
}

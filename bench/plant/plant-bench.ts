/** `npm run bench -- plant`: paced reports of devices through broker, model, alarm rule and stream, beside what users would build instead. */
import { median } from '../harness/stats.js';
import { alignRows } from '../harness/table.js';
import type { BenchOptions } from '../options.js';
import { check, type Costs, holds, measureIdle, measureLoad } from './costs.js';
import { findMissing, type System, type SystemName, withSystem } from './systems.js';

/** A figure of a run, by the name of its case and of its system. */
type Figures = Map<string, Partial<Costs> & { readonly idlePercent?: number; readonly rateMax?: number }>;

interface Case {
  readonly devices: number;
  readonly rate: number;
}

const cases: readonly Case[] = [
  { devices: 3000, rate: 500 },
  { devices: 3000, rate: 3000 },
  { devices: 3000, rate: 12_000 },
  { devices: 1500, rate: 3000 },
  { devices: 15_000, rate: 3000 },
];
const smokeCase: Case = { devices: 100, rate: 500 };
const idleCase = 'idle with 1000 devices';
const highestCase = 'highest rate of 3000 devices';
/** The compiler of Node needs some thousand reports, and new nodes get their slots after 5 s. */
const warmSeconds = 10;
const lowRate = 500;
const rateStep = 1.25;
/** The figures of a rate that a system does not hold. */
const tooMuch = { cpuUs: Infinity, p99Ms: Infinity };

/** Rejects if a system loses a report or an alarm. */
export async function runPlantBench(options: BenchOptions): Promise<void> {
  if (process.platform !== 'linux') return console.error('plant is left out: it reads the costs from /proc of Linux');
  const { only = '', smoke } = options;
  const figures: Figures = new Map();
  const chosen = smoke ? [smokeCase] : cases.filter((one) => titleOf(one).includes(only));
  for (const name of listSystems(options)) {
    for (const devices of new Set(chosen.map((one) => one.devices))) {
      const own = chosen.filter((one) => one.devices === devices);
      await withSystem(name, devices, (system) => measureCases(system, own, options, figures));
    }
    if (smoke) continue;
    if (name === 'three nodes' && idleCase.includes(only)) {
      figures.set(`${idleCase}: ${name}`, { idlePercent: await withSystem(name, 1000, measureRest) });
    }
    if (highestCase.includes(only)) {
      figures.set(`${highestCase}: ${name}`, { rateMax: await withSystem(name, 3000, findHighestRate) });
    }
  }
  show(figures, options);
}

function titleOf({ devices, rate }: Case): string {
  return `${rate} a second from ${devices} devices`;
}

function listSystems({ ours, peers, smoke, nodes }: BenchOptions): readonly SystemName[] {
  const wanted = (['mosquitto', 'stack'] as const).filter((name) => peers.includes('all') || peers.includes(name));
  // A smoke run shares the machine with tests, and three new nodes would fight them for it.
  const sizes = nodes === undefined ? (smoke ? [1] : [3, 1]) : [nodes];
  const own = sizes.map((size): SystemName => (size === 1 ? 'one node' : 'three nodes'));
  return [...(ours ? own : []), ...wanted].filter((name) => {
    const why = findMissing(name);
    if (why !== undefined) console.error(`${name} is left out: ${why}`);
    return why === undefined;
  });
}

async function measureCases(
  system: System,
  own: readonly Case[],
  options: BenchOptions,
  figures: Figures,
): Promise<void> {
  const { rounds, seconds, smoke } = options;
  for (const one of own) {
    const { devices, rate } = one;
    await measureLoad(system, { rate: lowRate, seconds: Math.max(smoke ? 0 : warmSeconds, devices / lowRate) });
    if (!smoke && !(await climbs(system, rate))) {
      await check(system, devices);
      figures.set(`${titleOf(one)}: ${system.name}`, tooMuch);
      continue;
    }
    await check(system, devices);
    const samples: Costs[] = [];
    while (samples.length < rounds) samples.push(await measureLoad(system, { rate, seconds }));
    await check(system, devices);
    const middle = (name: keyof Costs): [string, number] => [name, median(samples.map((sample) => sample[name]))];
    const names = ['cpuUs', 'p99Ms', 'memoryMiB', 'calls', 'syncs'] as const;
    figures.set(`${titleOf(one)}: ${system.name}`, Object.fromEntries(names.map(middle)));
  }
}

/** Short loads come first, because a backlog of many seconds would end the connections. */
async function climbs(system: System, rate: number): Promise<boolean> {
  for (const seconds of [1, 3, 6]) if (!(await holds(system, { rate, seconds }))) return false;
  return true;
}

/** Each device has reported, and what that has begun is over. */
async function measureRest(system: System): Promise<number> {
  await measureLoad(system, { rate: 100, seconds: warmSeconds });
  await measureIdle(system, warmSeconds);
  return measureIdle(system, 20);
}

/** Climbs in short steps until one fails, and then descends until a rate holds for a minute. */
async function findHighestRate(system: System): Promise<number> {
  let rate = lowRate;
  await measureLoad(system, { rate, seconds: warmSeconds });
  while (await holds(system, { rate: rate * rateStep, seconds: 5 })) rate *= rateStep;
  while (rate > 100 && !(await holds(system, { rate, seconds: 60 }))) rate /= rateStep;
  await check(system, 3000);
  return Math.round(rate);
}

/** The goals whose figures the run has. */
function listGoals(figures: Figures): readonly { goal: string; value: number; most: number }[] {
  const find = (one: Case, name: SystemName): Partial<Costs> => figures.get(`${titleOf(one)}: ${name}`) ?? {};
  const cpuOf = (rate: number, name: SystemName, devices = 3000): number => find({ devices, rate }, name).cpuUs ?? NaN;
  const ofRate = (rate: number, most: number): [string, number, number][] => [
    [
      `three nodes at ${rate} a second, of mosquitto's CPU`,
      share(cpuOf(rate, 'three nodes'), cpuOf(rate, 'mosquitto')),
      most,
    ],
    [`three nodes at ${rate} a second, p99 in ms`, find({ devices: 3000, rate }, 'three nodes').p99Ms ?? NaN, 50],
  ];
  const all: readonly [string, number, number][] = [
    ...ofRate(500, 6),
    ...ofRate(3000, 4),
    ...ofRate(12_000, 2.5),
    ["one node at 3000 a second, of the stack's CPU", share(cpuOf(3000, 'one node'), cpuOf(3000, 'stack')), 1],
    ['ten times the devices, CPU', share(cpuOf(3000, 'three nodes', 15_000), cpuOf(3000, 'three nodes', 1500)), 1.3],
    ['idle node, % of a core', figures.get(`${idleCase}: three nodes`)?.idlePercent ?? NaN, 0.5],
  ];
  return all.flatMap(([goal, value, most]) => (Number.isNaN(value) ? [] : { goal, value, most }));
}

function show(figures: Figures, { json }: BenchOptions): void {
  const goals = listGoals(figures);
  if (json) return console.log(JSON.stringify({ bench: 'plant', figures: Object.fromEntries(figures), goals }));
  const rows = [...figures]
    .toSorted(([left], [right]) => left.localeCompare(right, 'en', { numeric: true }))
    .map(([name, { cpuUs, p99Ms, memoryMiB, calls, syncs, rateMax }]) =>
      name.split(': ').concat([cpuUs, p99Ms, memoryMiB, calls, syncs, rateMax].map(toCell)),
    );
  const head = ['case', 'system', 'CPU µs', 'p99 ms', 'MiB', 'reads and writes', 'syncs', 'a second'];
  console.log(`plant (CPU, calls and syncs of all processes, for one report)\n${alignRows([head, ...rows])}\n`);
  const verdicts = goals.map(({ goal, value, most }) => [
    goal,
    toCell(value),
    String(most),
    value <= most ? 'met' : 'missed',
  ]);
  if (goals.length > 0) console.log(alignRows([['goal', 'value', 'at most', ''], ...verdicts], 1));
}

/** A rate that is not held has missed its goal whatever the other figure is. */
function share(own: number, other: number): number {
  return own === Infinity ? own : own / other;
}

function toCell(value: number | undefined): string {
  if (value === undefined) return '';
  return value === Infinity ? 'not held' : String(Number(value.toPrecision(3)));
}

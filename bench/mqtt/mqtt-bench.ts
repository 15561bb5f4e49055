/** `npm run bench -- mqtt`: the broker beside mosquitto, aedes and bare sockets, with the same clients. */
import { errorText, readField } from '../../src/base/errors.ts';
import { findObstacle } from '../../test/compatibility/previous-release.ts';
import { entries } from '../contenders.ts';
import { listNeeded } from '../goals.ts';
import type { Outcome } from '../harness/lines.ts';
import { missing } from '../harness/needs.ts';
import { Sheet } from '../harness/sheet.ts';
import { median, tidyNumber } from '../harness/stats.ts';
import { isOther } from '../harness/table.ts';
import { type BenchOptions, describeMethod } from '../options.ts';
import { released } from '../suite/released.ts';
import type { Traffic } from './clients.ts';
import { clusters, type Side, Sides, startSide, type Turns } from './sides.ts';

/** The most that the first contender may cost, as a share of what the second one costs. */
type Goal = readonly [string, string, number];

type Case = readonly [name: string, traffic: Traffic, goals: readonly Goal[]];

/** By contender: one value, or the value in each round. */
type Figures = Readonly<Record<string, number | readonly number[]>>;

/** The options of a run, where its figures go, and why some of its contenders cannot run here. */
type MqttRun = BenchOptions & { readonly sheet: Sheet; readonly obstacles: ReadonlyMap<string, string> };

/** Cases that share their brokers. */
type Part = readonly [name: string, measure: () => Promise<void>];

/** The names of the contenders on the page. */
export const pageNames: Readonly<Record<string, string>> = {
  scalebus: 'scalebus',
  '2 nodes': 'scalebus-2-nodes',
  '3 nodes': 'scalebus-3-nodes',
  bare: 'limit',
  mosquitto: 'mosquitto',
  aedes: 'aedes',
  [released]: released,
};
const pairGoals: readonly Goal[] = [
  ['scalebus', 'aedes', 0.5],
  ['scalebus', 'mosquitto', 1.2],
  ['2 nodes', 'scalebus', 1.5],
  ['3 nodes', 'scalebus', 1.5],
];
const singleGoals = pairGoals.map(([one, other, most]): Goal => [one, other, other === 'mosquitto' ? 1.1 : most]);
export const cleanCase = 'pairs, QoS 1, singly';
export const storedCase = `${cleanCase}, persistent`;
const storedGoals = ['scalebus', ...Object.keys(clusters)].map((name): Goal => [name, `${name} clean`, 2.5]);
export const cases: readonly Case[] = [
  ['pairs, QoS 0, in bursts', { topics: 50, subscribers: 1, qos: 0, burst: 16 }, pairGoals],
  ['pairs, QoS 0, singly', { topics: 50, subscribers: 1, qos: 0, burst: 1 }, singleGoals],
  ['pairs, QoS 1, in bursts', { topics: 50, subscribers: 1, qos: 1, burst: 16 }, pairGoals],
  [cleanCase, { topics: 50, subscribers: 1, qos: 1, burst: 1 }, singleGoals],
  [storedCase, { topics: 50, subscribers: 1, qos: 1, burst: 1, isStored: true }, storedGoals],
  ['fan-out, singly', { topics: 1, subscribers: 1000, qos: 0, burst: 1 }, [['scalebus', 'mosquitto', 1 / 1.5]]],
  ['fan-out, in bursts', { topics: 1, subscribers: 1000, qos: 0, burst: 16 }, [['scalebus', 'mosquitto', 1 / 4]]],
];

/** Runs the cases and prints their figures. A broker that loses a message or changes the order is shown as failed. Other systems do not fail the bench. */
export async function runMqttBench(options: BenchOptions): Promise<Outcome> {
  const sheet = new Sheet('mqtt', describeMethod(options));
  // A part that breaks must not take the figures of the others with it.
  for (const [name, measurePart] of listParts({ ...options, sheet, obstacles: findObstacles(options) })) {
    try {
      await measurePart();
    } catch (cause) {
      console.error(`mqtt, ${name}`, cause);
      sheet.addAbsent('failed', name, 'scalebus', errorText(cause));
    }
  }
  const isFailed = sheet.lines.some((line) => line.kind === 'failed' && !isOther(line.peer));
  return { lines: sheet.lines, isBroken: false, isFailed };
}

function listParts(options: MqttRun): readonly Part[] {
  const { only = '', smoke, short } = options;
  const names = ['scalebus', 'bare', ...listPeers(options)];
  const inNode = names.filter((name) => name !== 'mosquitto');
  const others: readonly Part[] = [
    ['secrets', () => measureLogins(smoke ? 200 : 15_000, options)],
    ['connections', () => measureConnections(inNode, options)],
    ['flood', () => measureFlood(options)],
    ['without tenants', () => compareWithRelease(options)],
  ];
  const chosen = short ? [] : others.slice(0, smoke ? 1 : undefined).filter(([name]) => name.includes(only));
  return [['pairs and fan-out', () => measureCases(names, options)], ...chosen];
}

async function measureCases(names: readonly string[], options: MqttRun): Promise<void> {
  const { only = '', smoke, short } = options;
  const chosen = cases
    .filter(([name]) => name.includes(only) && (!short || listNeeded('mqtt', name).length > 0))
    .slice(0, smoke ? 3 : undefined);
  const withClusters =
    options.peers.includes('all') && !smoke ? [...names, ...Object.keys(clusters).slice(short ? 1 : 0)] : names;
  // The speed of the machine changes between cases, so persistent sessions take turns with the clean ones that they are divided by.
  const hasStored = chosen.some(([name]) => name === storedCase);
  const groups = chosen.flatMap((one) => {
    if (one[0] === storedCase) return [cases.filter(([name]) => name === cleanCase || name === storedCase)];
    return one[0] === cleanCase && hasStored ? [] : [[one]];
  });
  await measureGroups(withClusters, groups, options);
}

/** The release knows neither tenants nor quotas, and those who use none must not pay for them. */
async function compareWithRelease(options: MqttRun): Promise<void> {
  const groups = cases
    .filter(([name]) => name.endsWith('in bursts') || name === cleanCase)
    .map(([name, traffic]): Case[] => [[`without tenants: ${name}`, traffic, [['scalebus', released, 1]]]]);
  const why = findObstacle();
  if (why === undefined) {
    await measureGroups(['scalebus', released], groups, options);
    return;
  }
  for (const [name] of groups.flat()) addAbsent(options, 'skipped', name, [released, why]);
}

/** The cases of a group take turns in each round. */
async function measureGroups(
  names: readonly string[],
  groups: readonly (readonly Case[])[],
  options: MqttRun,
): Promise<void> {
  const absent = [...options.obstacles].filter(([name]) => names.includes(name));
  const present = names.filter((name) => !options.obstacles.has(name));
  const sides = new Sides();
  try {
    for (const group of groups) {
      const traffics = group.map(([, traffic]) => traffic);
      const able = present.filter((name) => traffics.every((traffic) => isAble(name, traffic)));
      const { costs, failures } = await sides.measure(able, traffics, options);
      for (const [at, [name, , goals]] of group.entries()) {
        const figures = { ...pickCosts(costs, at), ...(name === storedCase && pickCleanCosts(costs)) };
        show(options, `${name} (µs of broker CPU for each delivery)`, figures, goals);
        for (const failure of failures) addAbsent(options, 'failed', name, failure);
        for (const obstacle of absent) addAbsent(options, 'skipped', name, obstacle);
      }
    }
  } finally {
    await sides.stop();
  }
}

function pickCosts(costs: Turns['costs'], at: number): Figures {
  return Object.fromEntries([...costs].map(([side, lists]) => [side, lists[at] ?? []]));
}

/** The divisors of the persistent case. Clean sessions are the first traffic of its group. */
function pickCleanCosts(costs: Turns['costs']): Figures {
  const ours = Object.entries(pickCosts(costs, 0)).filter(([side]) => side === 'scalebus' || side in clusters);
  return Object.fromEntries(ours.map(([side, values]) => [`${side} clean`, values]));
}

function isAble(name: string, { qos, topics }: Traffic): boolean {
  return name === 'bare' ? qos === 0 : !(name in clusters) || topics > 1;
}

function listPeers({ peers }: BenchOptions): readonly string[] {
  return ['mosquitto', 'aedes'].filter((name) => peers.includes('all') || peers.includes(name));
}

function findObstacles(options: BenchOptions): ReadonlyMap<string, string> {
  const wanted = entries.filter(({ name }) => listPeers(options).includes(name));
  return new Map(wanted.map((entry) => [entry.name, missing(entry)] as const).filter(([, why]) => why !== ''));
}

function addAbsent(
  { sheet }: MqttRun,
  kind: 'skipped' | 'failed',
  name: string,
  [side, why]: readonly [string, string],
): void {
  console.error(`mqtt, ${name}, ${side}: ${kind}: ${why}`);
  sheet.addAbsent(kind, name, pageNames[side] ?? side, why);
}

async function withSide(name: string, work: (side: Side) => Promise<void>): Promise<void> {
  const side = await startSide(name);
  try {
    await work(side);
  } finally {
    await side.stop();
  }
}

async function measureConnections(names: readonly string[], options: MqttRun): Promise<void> {
  const [idle, reconnect] = ['idle connection', '15,000 clients reconnect at once'];
  const [kilobytes, seconds]: [Record<string, number>, Record<string, number>] = [{}, {}];
  for (const name of names) {
    const why = options.obstacles.get(name);
    if (why !== undefined) {
      addAbsent(options, 'skipped', idle, [name, why]);
      continue;
    }
    await withSide(name, async (side) => {
      const memoryAfter = async (count: number): Promise<number> => {
        for (let done = 0; done < count; done += 1000) await side.clients.ask('connect', 1000);
        return Number(await side.brokers[0]?.ask('memory'));
      };
      const before = await memoryAfter(3000);
      kilobytes[name] = ((await memoryAfter(12_000)) - before) / 12_000 / 1024;
      if (name === 'scalebus') seconds[name] = Number(await side.clients.ask('reconnect')) / 1000;
    }).catch((cause: unknown) => {
      if (!(name in kilobytes)) addAbsent(options, 'failed', idle, [name, errorText(cause)]);
      if (name === 'scalebus') addAbsent(options, 'failed', reconnect, [name, errorText(cause)]);
    });
  }
  show(options, `${idle} (KB)`, { ...kilobytes, goal: 8 }, [['scalebus', 'goal', 1]]);
  show(options, `${reconnect} (s)`, { ...seconds, goal: 10 }, [['scalebus', 'goal', 1]]);
}

function measureLogins(count: number, options: MqttRun): Promise<void> {
  return withSide('secrets', async (side) => {
    await side.clients.ask('logIn');
    for (let done = 0; done < count; done += 200) {
      await side.brokers[0]?.ask('register', 200);
      await side.clients.ask('connect', 200);
    }
    await side.brokers[0]?.ask('begin');
    const scalebus = Number(await side.clients.ask('reconnect')) / 1000;
    const cpuUs = Number(readField(await side.brokers[0]?.ask('end'), 'cpuUs'));
    const title = `${count.toLocaleString('en')} devices with encrypted secrets reconnect at once (s)`;
    show(
      options,
      title,
      { scalebus, 'CPU of the node': cpuUs / 1e6, goal: 10 },
      options.smoke ? [] : [['scalebus', 'goal', 1]],
    );
  });
}

function measureFlood(options: MqttRun): Promise<void> {
  return withSide('2 nodes', async (side) => {
    await side.clients.ask('connect', 1000);
    await side.clients.ask('flood');
    const scalebus = Number(await side.brokers[1]?.ask('probe', 3000));
    show(options, '1,000 flooding clients (longest answer to another node, ms)', { scalebus }, []);
  });
}

function show({ json, rounds, sheet }: MqttRun, title: string, samples: Figures, goals: readonly Goal[]): void {
  const figures = Object.fromEntries(Object.entries(samples).map(([side, values]) => [side, median([values].flat())]));
  const ratios = goals
    .map(([one, other, most]) => ({
      of: `${one} / ${other}`,
      ratio: Number(figures[one]) / Number(figures[other]),
      most,
    }))
    .filter(({ ratio }) => !Number.isNaN(ratio));
  const [, name = title, unit = ''] = /^(.+) \((.+)\)$/.exec(title) ?? [];
  const isCpu = unit.startsWith('µs');
  for (const [side, value] of Object.entries(samples)) {
    const peer = pageNames[side];
    if (peer !== undefined) sheet.addFigures(name, peer, { [isCpu ? 'CPU us' : unit]: value }, isCpu ? rounds : 1);
  }
  for (const { of, ratio, most } of ratios) sheet.addGoal(name, of, ratio, { atMost: most });
  const lines = [
    title,
    Object.entries(figures)
      .map(([side, value]) => `${side}: ${tidyNumber(value)}`)
      .join(', '),
    ...ratios.map(
      ({ of, ratio, most }) =>
        `${of} = ${ratio.toFixed(2)}, at most ${most.toFixed(2)}: ${ratio <= most ? 'met' : 'missed'}`,
    ),
  ];
  console.log(json ? JSON.stringify({ bench: 'mqtt', case: title, figures, ratios }) : lines.join('\n  '));
}

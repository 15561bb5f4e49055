/** `npm run bench -- mqtt`: the broker beside mosquitto, aedes and bare sockets, with the same clients. */
import { errorText, readField } from '../../src/core/errors.js';
import { join } from 'node:path';
import { findObstacle, recordedRelease } from '../../test/compatibility/history.js';
import { buildRelease } from '../../test/compatibility/old-release.js';
import { entries } from '../contenders.js';
import { listNeeded } from '../goals.js';
import { type Agent, Crew } from '../harness/agents.js';
import type { Outcome } from '../harness/lines.js';
import { missing } from '../harness/needs.js';
import { rootDir } from '../harness/paths.js';
import { freePort } from '../harness/ports.js';
import { Sheet } from '../harness/sheet.js';
import { median, tidyNumber } from '../harness/stats.js';
import { type BenchOptions, describeMethod } from '../options.js';
import { released } from '../suite/released.js';
import type { Traffic } from './clients.js';

/** The processes of one contender. */
interface Side {
  readonly name: string;
  readonly brokers: readonly Agent[];
  readonly clients: Agent;
}

/** The most that the first contender may cost, as a share of what the second one costs. */
type Goal = readonly [string, string, number];

/** The options of a run, and where its figures go. */
type MqttRun = BenchOptions & { readonly sheet: Sheet };

/** Cases that share their brokers. */
type Part = readonly [name: string, measure: () => Promise<void>];

/** The names of the contenders on the page. */
const pageNames: Readonly<Record<string, string>> = {
  scalebus: 'scalebus',
  '2 nodes': 'scalebus-2-nodes',
  '3 nodes': 'scalebus-3-nodes',
  bare: 'limit',
  mosquitto: 'mosquitto',
  aedes: 'aedes',
  [released]: released,
};
const clusters: Readonly<Record<string, number>> = { '2 nodes': 2, '3 nodes': 3 };
const pairGoals: readonly Goal[] = [
  ['scalebus', 'aedes', 0.5],
  ['scalebus', 'mosquitto', 1.2],
  ['2 nodes', 'scalebus', 1.5],
  ['3 nodes', 'scalebus', 1.5],
];
const singleGoals = pairGoals.map(([one, other, most]): Goal => [one, other, other === 'mosquitto' ? 1.1 : most]);
const cleanCase = 'pairs, QoS 1, singly';
const storedCase = `${cleanCase}, persistent`;
const cases: readonly (readonly [string, Traffic, readonly Goal[]])[] = [
  ['pairs, QoS 0, in bursts', { topics: 50, subscribers: 1, qos: 0, burst: 16 }, pairGoals],
  ['pairs, QoS 0, singly', { topics: 50, subscribers: 1, qos: 0, burst: 1 }, singleGoals],
  ['pairs, QoS 1, in bursts', { topics: 50, subscribers: 1, qos: 1, burst: 16 }, pairGoals],
  [cleanCase, { topics: 50, subscribers: 1, qos: 1, burst: 1 }, singleGoals],
  [storedCase, { topics: 50, subscribers: 1, qos: 1, burst: 1, isStored: true }, []],
  ['fan-out, singly', { topics: 1, subscribers: 1000, qos: 0, burst: 1 }, [['scalebus', 'mosquitto', 1 / 1.5]]],
  ['fan-out, in bursts', { topics: 1, subscribers: 1000, qos: 0, burst: 16 }, [['scalebus', 'mosquitto', 1 / 4]]],
];

/** Runs the cases and prints their figures. It fails if a broker loses a message or changes the order. */
export async function runMqttBench(options: BenchOptions): Promise<Outcome> {
  const sheet = new Sheet('mqtt', describeMethod(options));
  let isFailed = false;
  // A part that breaks must not take the figures of the others with it.
  for (const [name, measurePart] of listParts({ ...options, sheet })) {
    try {
      await measurePart();
    } catch (cause) {
      console.error(`mqtt, ${name}`, cause);
      sheet.addAbsent('failed', name, 'scalebus', errorText(cause));
      isFailed = true;
    }
  }
  return { lines: sheet.lines, isBroken: false, isFailed };
}

function listParts(options: MqttRun): readonly Part[] {
  const { only = '', smoke, short } = options;
  const names = ['scalebus', 'bare', ...findPeers(options)];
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
  await withSides(chosen.length === 0 ? [] : withClusters, async (sides) => {
    let clean: Readonly<Record<string, number>> = {};
    for (const [name, traffic, goals] of chosen) {
      const able = sides.filter((side) =>
        side.name === 'bare' ? traffic.qos === 0 : side.brokers.length === 1 || traffic.topics > 1,
      );
      const figures = await measure(able, traffic, options);
      if (name === cleanCase) clean = figures;
      const all = name === storedCase ? compareWithClean(figures, clean) : { figures, goals };
      show(options, `${name} (µs of broker CPU for each delivery)`, all.figures, all.goals);
    }
  });
}

/** The release knows neither tenants nor quotas, and those who use none must not pay for them. */
async function compareWithRelease(options: MqttRun): Promise<void> {
  const obstacle = findObstacle(recordedRelease);
  if (obstacle !== undefined) return console.error(`${released} is left out: ${obstacle}`);
  await withSides(['scalebus', released], async (sides) => {
    for (const [name, traffic] of cases.filter(([one]) => one.endsWith('in bursts') || one === cleanCase)) {
      const title = `without tenants: ${name} (µs of broker CPU for each delivery)`;
      show(options, title, await measure(sides, traffic, options), [['scalebus', released, 1]]);
    }
  });
}

function compareWithClean(
  stored: Readonly<Record<string, number>>,
  clean: Readonly<Record<string, number>>,
): { figures: Record<string, number>; goals: readonly Goal[] } {
  const ours = Object.entries(clean).filter(([name]) => name === 'scalebus' || name in clusters);
  return {
    figures: { ...stored, ...Object.fromEntries(ours.map(([name, cpuUs]) => [`${name} clean`, cpuUs])) },
    goals: ours.map(([name]) => [name, `${name} clean`, 2.5]),
  };
}

function findPeers({ peers }: BenchOptions): readonly string[] {
  return ['mosquitto', 'aedes'].filter((name) => {
    const entry = entries.find((one) => one.name === name);
    if (entry === undefined || !peers.some((peer) => peer === 'all' || peer === name)) return false;
    const why = missing(entry);
    if (why !== '') console.error(`${name} is left out: ${why}`);
    return why === '';
  });
}

async function withSides(names: readonly string[], work: (sides: readonly Side[]) => Promise<void>): Promise<void> {
  const crew = new Crew();
  try {
    await work(await Promise.all(names.map((name) => startSide(crew, name))));
  } finally {
    await crew.stop();
  }
}

async function startSide(crew: Crew, name: string): Promise<Side> {
  const [brokers, ports, seeds]: [Agent[], number[], string[]] = [[], [], []];
  for (let count = 0; count < (clusters[name] ?? 1); count += 1) {
    const port = await freePort();
    const args = ['-c', join(rootDir, 'bench/peers/mosquitto.conf'), '-p', String(port)];
    const entry = name === released ? join(buildRelease(recordedRelease), 'dist/index.js') : undefined;
    const role = name in clusters || name === released ? 'scalebus' : name;
    const spec =
      name === 'mosquitto'
        ? { module: 'bench/harness/broker.ts', role: 'program', options: { program: name, args, port } }
        : { module: 'bench/mqtt/brokers.ts', role, options: { port, seeds, entry } };
    const { agent, info } = await crew.add<string>({ name, nodeFlags: ['--expose-gc'], ...spec });
    brokers.push(agent);
    ports.push(port);
    seeds.push(info);
  }
  const { agent } = await crew.add({
    name: `clients of ${name}`,
    module: 'bench/mqtt/clients.ts',
    role: 'clients',
    options: ports,
  });
  return { name, brokers, clients: agent };
}

/** The contenders take turns in each round, so a slow moment of the machine meets all of them. */
async function measure(
  sides: readonly Side[],
  traffic: Traffic,
  options: BenchOptions,
): Promise<Record<string, number>> {
  const samples = new Map(sides.map((side): [Side, number[]] => [side, []]));
  for (const { clients, brokers } of sides) {
    await clients.ask('prepare', traffic);
    await clients.ask('send', options.warmSeconds * 1000 * brokers.length);
  }
  for (let round = 0; round < options.rounds; round += 1) {
    for (const [side, values] of samples) {
      await askBrokers(side, 'begin');
      const before = await readCpuUs(side);
      const deliveries = await side.clients.ask<number>('send', options.seconds * 1000);
      values.push(((await readCpuUs(side)) - before) / deliveries);
      await askBrokers(side, 'end');
    }
  }
  return Object.fromEntries([...samples].map(([{ name }, values]) => [name, median(values)]));
}

function askBrokers<T>({ brokers }: Side, verb: string): Promise<T[]> {
  return Promise.all(brokers.map((broker) => broker.ask<T>(verb)));
}

async function readCpuUs(side: Side): Promise<number> {
  const costs = await askBrokers<{ cpuUs: number }>(side, 'cost');
  return costs.reduce((sum, { cpuUs }) => sum + cpuUs, 0);
}

async function measureConnections(names: readonly string[], options: MqttRun): Promise<void> {
  const [kilobytes, seconds]: [Record<string, number>, Record<string, number>] = [{}, {}];
  for (const name of names) {
    await withSides([name], async ([side]) => {
      const memoryAfter = async (count: number): Promise<number> => {
        for (let done = 0; done < count; done += 1000) await side?.clients.ask('connect', 1000);
        return Number(await side?.brokers[0]?.ask('memory'));
      };
      const before = await memoryAfter(3000);
      kilobytes[name] = ((await memoryAfter(12_000)) - before) / 12_000 / 1024;
      if (name === 'scalebus') seconds[name] = Number(await side?.clients.ask('reconnect')) / 1000;
    });
  }
  show(options, 'idle connection (KB)', { ...kilobytes, goal: 8 }, [['scalebus', 'goal', 1]]);
  show(options, '15,000 clients reconnect at once (s)', { ...seconds, goal: 10 }, [['scalebus', 'goal', 1]]);
}

function measureLogins(count: number, options: MqttRun): Promise<void> {
  return withSides(['secrets'], async ([side]) => {
    await side?.clients.ask('logIn');
    for (let done = 0; done < count; done += 200) {
      await side?.brokers[0]?.ask('register', 200);
      await side?.clients.ask('connect', 200);
    }
    await side?.brokers[0]?.ask('begin');
    const scalebus = Number(await side?.clients.ask('reconnect')) / 1000;
    const cpuUs = Number(readField(await side?.brokers[0]?.ask('end'), 'cpuUs'));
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
  return withSides(['2 nodes'], async ([side]) => {
    await side?.clients.ask('connect', 1000);
    await side?.clients.ask('flood');
    const scalebus = Number(await side?.brokers[1]?.ask('probe', 3000));
    show(options, '1,000 flooding clients (longest answer to another node, ms)', { scalebus }, []);
  });
}

function show(
  { json, rounds, sheet }: MqttRun,
  title: string,
  figures: Readonly<Record<string, number>>,
  goals: readonly Goal[],
): void {
  const ratios = goals
    .map(([one, other, most]) => ({
      of: `${one} / ${other}`,
      ratio: Number(figures[one]) / Number(figures[other]),
      most,
    }))
    .filter(({ ratio }) => !Number.isNaN(ratio));
  const [, name = title, unit = ''] = /^(.+) \((.+)\)$/.exec(title) ?? [];
  const isCpu = unit.startsWith('µs');
  for (const [side, value] of Object.entries(figures)) {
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

/** What the console costs a node with 100,000 devices and 10,000 topics. The devices have no sockets, because of the limit of open files. */
import assert from 'node:assert/strict';
import { existsSync, openSync, readSync } from 'node:fs';
import { get, type IncomingMessage } from 'node:http';
import { type PerformanceEntry, PerformanceObserver } from 'node:perf_hooks';
import { setImmediate as nextTurn, setTimeout as pause } from 'node:timers/promises';
import { createConsole, createNode } from '../../src/index.ts';
import type { ProgramGoal } from '../harness/program-lines.ts';
import { loadDevices } from '../../src/features/devices/api/directory.ts';

const isSmoke = process.argv.includes('--smoke');
const [devices, topics, rounds] = isSmoke ? [2000, 200, 1] : [100_000, 10_000, 7];

const listMsMax = 300;
const table = 'api/devices/table?property=volts&property=amperes&property=watts&property=energy';

/** The list as the page asks for it. The first one meets a node that has never listed anything. */
const lists = {
  'list of devices, first page': [table, '"volts":230'],
  'list of devices, a later page': [`${table}&after=meter/d9`, '"volts":230'],
  'list of devices, search for one name': [`${table}&search=d${devices - 1}`, `meter/d${devices - 1}`],
  'list of devices, search without a match': [`${table}&search=nothing`, '"devices":[]'],
  'list of devices, a label of 10 devices': [`${table}&label=site%3Dsite-7-a`, '"site":"site-7-a"'],
  'list of devices, a state without a match': [`${table}&state=silent`, '"devices":[]'],
} as const;

/** These come last, because desired values make each list and each write of a record cost more. */
const wantedLists = {
  'list of devices, a wanted state of 10 devices': [`${table}&wanted=pending`, '"site":"site-7-a"'],
  'list of devices, a wanted state of nearly all': [`${table}&wanted=in-sync`, '"volts":230'],
  'list of devices, a wanted state without a match': [`${table}&wanted=refused`, '"devices":[]'],
} as const;

/** Each address with what its answer must contain. */
const others = {
  livez: 'ok',
  'api/overview': '"topic":"/topic/',
  'api/stats': '"topic":"/topic/',
  metrics: '# TYPE scalebus_',
  'api/receivers?topic=/topic/7': '"gets":"yes"',
  'api/receivers?topic=/nobody/listens': '"gets":"no"',
  'api/devices': '"state":"online"',
  'api/devices?limit=500': '"state":"online"',
  'api/devices/count': `"online":${devices}`,
  'api/devices/count?label=site%3Dsite-7-a': '"online":10',
  [`api/devices?search=d${devices - 1}`]: `meter/d${devices - 1}`,
};

const toCases = (paths: Readonly<Record<string, readonly [string, string]>>): readonly Case[] =>
  Object.entries(paths).map(([name, [path, expected]]) => [name, path, expected]);
const wantedCases = toCases(wantedLists);
const cases: readonly Case[] = [
  ...toCases(lists),
  ...Object.entries(others).map(([path, expected]) => [path, path, expected] as const),
];

const schedulerPath = '/proc/thread-self/schedstat';
const scheduler = existsSync(schedulerPath) ? openSync(schedulerPath, 'r') : undefined;
const schedulerText = Buffer.alloc(100);

const node = createNode({ name: 'bench', port: 0, seeds: [] });
await node.start();
const httpConsole = createConsole(node, { listen: '127.0.0.1:0' });
await httpConsole.start();
await addDevices();
for (let index = 0; index < topics; index += 1) node.bus.subscribe(`/topic/${index}`, () => undefined);
// A careless program, which gives each topic a series.
for (let index = 0; index < topics; index += 1) {
  node.parts.metrics.counter(`program_${index % 10}_total`, 'Events', { topic: `/topic/${index}` }).add();
}

const collections: PerformanceEntry[] = [];
new PerformanceObserver((list) => collections.push(...list.getEntries())).observe({ type: 'gc' });
await ask('api/overview');
const samples: Sample[] = [];
for (let round = 0; round < rounds; round += 1) {
  for (let index = 0; index < topics; index += 1) node.bus.publish(`/topic/${index}`, round);
  // Otherwise the overview would come from the cache.
  await pause(900);
  for (const [, path, expected] of cases) samples.push(await measure(path, expected));
}
await wantValues();
for (let round = 0; round < rounds; round += 1) {
  for (const [, path, expected] of wantedCases) samples.push(await measure(path, expected));
}
const rows = [...cases, ...wantedCases].map(([name, path]) => {
  const sorted = (field: 'answerMs' | 'turnMs' | 'cpuMs' | 'bytes'): number[] =>
    samples
      .filter((one) => one.path === path)
      .map((one) => Number(one[field].toFixed(1)))
      .toSorted((left, right) => left - right);
  const [answers, turns] = [sorted('answerMs'), sorted('turnMs')];
  return {
    name,
    bytes: sorted('bytes').at(-1),
    answerMs: answers[rounds >> 1],
    answerMsMax: answers.at(-1),
    turnMs: turns[rounds >> 1],
    turnMsMax: turns.at(-1),
    cpuMs: sorted('cpuMs')[rounds >> 1],
    cpuMsMax: sorted('cpuMs').at(-1),
  };
});
const goals = rows
  .filter(({ name }) => name in lists || name in wantedLists)
  .map(({ name, answerMsMax = Number.NaN }): ProgramGoal => ({
    name,
    metric: 'answerMsMax',
    value: answerMsMax,
    atMost: listMsMax,
  }));
if (process.argv.includes('--json')) console.log(JSON.stringify({ bench: 'console', devices, topics, rows, goals }));
else {
  console.table(rows);
  for (const { name, value, atMost } of goals) {
    console.log(
      `${name}: the slowest answer took ${value} ms; the goal of ${atMost} ms is ${value <= atMost ? 'met' : 'missed'}`,
    );
  }
}
await node.stop();

interface Sample {
  readonly path: string;
  readonly bytes: number;
  readonly answerMs: number;
  /** The longest turn of the event loop during the request, without garbage collection. No callback can be longer. */
  readonly turnMs: number;
  /** The same without the time in which the thread waited for a core. */
  readonly cpuMs: number;
}

type Case = readonly [name: string, path: string, expected: string];

type Turn = readonly [from: number, to: number, waitedMs: number];

/** How long this thread has waited for a core, such as behind V8's compiler. Only Linux says it; elsewhere it is 0. */
function readWaitedMs(): number {
  if (scheduler === undefined) return 0;
  const length = readSync(scheduler, schedulerText, { position: 0 });
  return Number(schedulerText.toString('latin1', 0, length).split(' ')[1]) / 1e6;
}

async function measure(path: string, expected: string): Promise<Sample> {
  let waited = readWaitedMs();
  const start = performance.now();
  const state = { isDone: false };
  const answer = ask(path).finally(() => (state.isDone = true));
  const turns: Turn[] = [];
  let last = start;
  while (!state.isDone) {
    await nextTurn();
    const [now, waitedNow] = [performance.now(), readWaitedMs()];
    turns.push([last, now, waitedNow - waited]);
    [last, waited] = [now, waitedNow];
  }
  const body = Buffer.concat(await answer).toString();
  assert.ok(body.includes(expected), `${path}: ${body.slice(0, 200)}`);
  // Collections are reported later.
  await pause(10);
  const pauses = collections.splice(0);
  const ownMs = ([from, to]: Turn): number =>
    pauses.reduce(
      (ms, { startTime, duration }) => (startTime >= from && startTime < to ? ms - duration : ms),
      to - from,
    );
  return {
    path,
    bytes: Buffer.byteLength(body),
    answerMs: last - start,
    turnMs: turns.reduce((most, turn) => Math.max(most, ownMs(turn)), 0),
    cpuMs: turns.reduce((most, turn) => Math.max(most, ownMs(turn) - turn[2]), 0),
  };
}

/** The pieces are joined after the measurement, because that is work of the client. */
async function ask(path: string): Promise<Buffer[]> {
  const headers = { authorization: `Bearer ${httpConsole.token}` };
  const response = await new Promise<IncomingMessage>(
    (resolve, reject) => void get(httpConsole.url + path, { headers }, resolve).on('error', reject),
  );
  return response.toArray();
}

/** Wants of all devices what they have, and of ten what they never report. Resolves when each record has its state. */
async function wantValues(): Promise<void> {
  await node.devices.want('meter/*', { volts: 230 });
  await node.devices.want('site=site-7-a', { volts: 240 });
  const { queries } = await loadDevices(node);
  const end = performance.now() + 120_000;
  while (!queries.hasCurrentDesiredStates) {
    assert.ok(performance.now() < end, 'the devices did not get their wanted states');
    await pause(200);
  }
}

async function addDevices(): Promise<void> {
  const { host } = await loadDevices(node);
  const puts: Promise<unknown>[] = [];
  for (let index = 0; index < devices; index += 1) {
    const id = `d${index}`;
    puts.push(
      node.devices.put(`meter/${id}`, { labels: { site: `site-${Math.floor(index / 10)}-a`, kind: 'indoor' } }),
    );
    const attached = host.attach(
      { product: 'meter', id },
      { clientId: id, remote: 'bench', command: () => Promise.resolve(), drop: () => undefined },
    );
    const properties = { volts: 230, amperes: 1.5, watts: 345, energy: index };
    attached.keep({ properties, timeMs: Date.now(), isPartial: false, order: attached.nextOrder(undefined) });
    if (index % 500 === 0) await Promise.all([pause(1), ...puts.splice(0)]);
  }
  await Promise.all(puts);
  const end = performance.now() + 120_000;
  while ((await node.devices.count()).online < devices) {
    assert.ok(performance.now() < end, 'the devices did not come online');
    await pause(200);
  }
}

/** The history beside InfluxDB and PostgreSQL: disk, writing, a chart of one device, a report of many, and what a large query does to a node. */
import { hasProgram } from '../harness/broker.ts';
import { keepLines, type Outcome } from '../harness/lines.ts';
import { Sheet } from '../harness/sheet.ts';
import { median } from '../harness/stats.ts';
import { findMissingStore } from '../harness/store-servers.ts';
import { tableText } from '../harness/table.ts';
import { type BenchOptions, isKept } from '../options.ts';
import type { Waits } from '../plant/fleet.ts';
import { startInfluxdb } from './influxdb.ts';
import { startPostgresql } from './postgresql.ts';
import { countReports, type DataSet, dayMs, days, listBatches, properties, reportsOfDevice, toId } from './readings.ts';
import { longMs, type OurSystem, startScalebus } from './scalebus.ts';
import { compareRows, type Question, type Row, type System } from './system.ts';

interface Run {
  readonly options: BenchOptions;
  readonly data: DataSet;
  readonly sheet: Sheet;
  /** Names a case. Runs of different sizes do not replace each other on the page. */
  readonly toCase: (work: string) => string;
}

const peers = [
  {
    name: 'influxdb',
    start: startInfluxdb,
    findMissing: () => (hasProgram('influxd') ? undefined : 'influxd is not installed (apt install influxdb)'),
  },
  { name: 'postgresql', start: startPostgresql, findMissing: () => findMissingStore('postgresql') },
];

const ours = 'scalebus';
const tenth = 'scalebus, a tenth of the devices';
const chartsOfRound = 40;
/** A question to the history names at most this many devices. */
const namesMax = 1000;

export async function runHistoryBench(options: BenchOptions): Promise<Outcome> {
  const devices = options.devices ?? (options.smoke ? 4 : 2000);
  // The last day has been over for an hour, so that nothing waits for its late reports.
  const data = { devices, fromMs: (Math.floor((Date.now() - 3_600_000) / dayMs) - days) * dayMs };
  const sheet = new Sheet('history', `${reportsOfDevice} reports of each device in ${days} days`);
  const run: Run = { options, data, sheet, toCase: (work) => `${devices} devices: ${work}` };
  const systems = new Map<string, System>();
  const add = async <Started extends System>(
    name: string,
    start: () => Promise<Started>,
    own = data,
  ): Promise<Started> => {
    const system = await start();
    systems.set(name, system);
    await measureLoad(run, name, system, own);
    return system;
  };
  try {
    const node = await add(ours, startScalebus);
    await add(tenth, startScalebus, { ...data, devices: Math.ceil(devices / 10) });
    for (const { name, start, findMissing } of peers) {
      if (!options.peers.some((wanted) => wanted === 'all' || wanted === name)) continue;
      const missing = findMissing();
      if (missing === undefined) await add(name, start);
      else sheet.addAbsent('skipped', run.toCase('writing'), name, missing);
    }
    await compareAnswers(run, systems);
    await measureCharts(run, systems);
    await measureMaxima(run, systems, node);
    await measureLargeQuery(run, node);
    await measureSlowSensors(sheet, data);
  } finally {
    for (const system of systems.values()) await system.stop();
  }
  console.log(options.json ? sheet.lines.map((line) => JSON.stringify(line)).join('\n') : tableText(sheet.lines));
  if (isKept(options)) keepLines('history', sheet.lines);
  return { lines: sheet.lines, isBroken: false, isFailed: false };
}

async function measureLoad({ sheet, toCase }: Run, name: string, system: System, data: DataSet): Promise<void> {
  const readings = data.devices * reportsOfDevice * properties.length;
  console.error(`${name}: writing ${readings} readings`);
  const beforeUs = system.cpuUs();
  await system.load(data);
  const rate = readings / ((system.cpuUs() - beforeUs) / 1e6);
  const bytes = (await system.diskBytes()) / readings;
  sheet.addFigures(toCase('writing'), name, { 'readings for a CPU second': rate, 'bytes for a reading': bytes }, 1);
  console.error(`${name}: ${Math.round(rate)} readings for a CPU second, ${bytes.toFixed(2)} bytes for each`);
  if (name !== ours) return;
  sheet.addGoal(toCase('writing'), 'readings for a CPU second', rate, { atLeast: 300_000 });
  sheet.addGoal(toCase('writing'), 'bytes for a reading', bytes, { atMost: 4 });
}

/** Only the disk, which needs no quiet machine. */
async function measureSlowSensors(sheet: Sheet, fleet: DataSet): Promise<void> {
  const data = { ...fleet, devices: Math.min(namesMax, fleet.devices), isSlow: true };
  const name = `${data.devices} slow sensors with all digits`;
  const system = await startScalebus();
  try {
    await system.load(data);
    const { totals } = calculate(data, new Set());
    compareRows(name, await system.totals(toMonth(data, data.devices)), totals);
    const bytes = (await system.diskBytes()) / (data.devices * countReports(data) * properties.length);
    sheet.addFigures(name, ours, { 'bytes for a reading': bytes }, 1);
    sheet.addGoal(name, 'bytes for a reading', bytes, { atMost: 15 });
  } finally {
    await system.stop();
  }
}

/** The devices of a chart are in the smaller fleet too. */
function toChart({ devices, fromMs }: DataSet, index: number): Question {
  const startMs = fromMs + ((index * 7) % days) * dayMs;
  return { ids: [toId((index * 37) % Math.ceil(devices / 10))], fromMs: startMs, toMs: startMs + dayMs };
}

function toMonth({ fromMs }: DataSet, devices: number, step = 1): Question {
  const ids = Array.from({ length: Math.ceil(devices / step) }, (_, at) => toId(at * step));
  return { ids, fromMs, toMs: fromMs + days * dayMs };
}

/** Every system must give what a plain calculation gives. The totals cover every reading. */
async function compareAnswers({ data }: Run, systems: ReadonlyMap<string, System>): Promise<void> {
  const all = toMonth(data, data.devices);
  const parts = Array.from({ length: Math.ceil(data.devices / namesMax) }, (_, part) =>
    all.ids.slice(part * namesMax, (part + 1) * namesMax),
  );
  const half = toMonth(data, data.devices, 2);
  const first = toMonth(data, 1);
  const expected = calculate(data, new Set(half.ids));
  for (const [name, system] of systems) {
    compareRows(`${name}, points`, await system.points(first), expected.points);
    if (name === tenth) continue;
    compareRows(`${name}, maxima`, await system.maxima(half), expected.maxima);
    const totals = await Promise.all(parts.map((ids) => system.totals({ ...all, ids })));
    compareRows(`${name}, totals`, totals.flat(), expected.totals);
  }
}

function calculate(data: DataSet, half: ReadonlySet<string>): Record<'points' | 'maxima' | 'totals', Row[]> {
  const points: Row[] = [];
  const firstId = toId(0);
  const daysOf = new Map<string, { max: number; count: number; sums: number[] }[]>();
  for (const batch of listBatches(data, 5000)) {
    for (const { id, timeMs, properties: readings } of batch) {
      const values = properties.map((name) => readings[name]);
      if (id === firstId) points.push([id, timeMs, ...values]);
      const own = daysOf.get(id) ?? [];
      daysOf.set(id, own);
      const day = (own[Math.floor((timeMs - data.fromMs) / dayMs)] ??= { max: -Infinity, count: 0, sums: [] });
      day.max = Math.max(day.max, readings.temperature);
      day.count += 1;
      day.sums = values.map((value, at) => value + (day.sums[at] ?? 0));
    }
  }
  const all = [...daysOf].flatMap(([id, own]) => own.map((day, at) => ({ id, timeMs: data.fromMs + at * dayMs, day })));
  return {
    points,
    maxima: all.filter(({ id }) => half.has(id)).map(({ id, timeMs, day }) => [id, timeMs, day.max]),
    totals: all.map(({ id, timeMs, day }) => [id, timeMs, ...day.sums.flatMap((sum) => [day.count, sum])]),
  };
}

/** The systems take turns, and each answer is compared with that of scalebus. Returns the median time of each. */
async function timeInTurns(
  systems: ReadonlyMap<string, System>,
  count: number,
  ask: (system: System, index: number) => Promise<readonly Row[]>,
): Promise<Map<string, number>> {
  const timesMs = new Map([...systems.keys()].map((name): [string, number[]] => [name, []]));
  for (let index = 0; index < count; index += 1) {
    let first: readonly Row[] | undefined;
    for (const [name, system] of systems) {
      const startMs = performance.now();
      const rows = await ask(system, index);
      timesMs.get(name)?.push(performance.now() - startMs);
      compareRows(name, rows, (first ??= rows));
    }
  }
  return new Map([...timesMs].map(([name, list]) => [name, median(list)]));
}

async function measureCharts(
  { options, data, sheet, toCase }: Run,
  systems: ReadonlyMap<string, System>,
): Promise<void> {
  const name = toCase('one day of one device');
  const timesMs = await timeInTurns(systems, options.rounds * chartsOfRound, (system, index) =>
    system.points(toChart(data, index)),
  );
  for (const [system, ms] of timesMs) sheet.addFigures(name, system, { ms }, options.rounds);
  const ms = timesMs.get(ours) ?? NaN;
  sheet.addGoal(name, 'ms', ms, { atMost: 20 });
  sheet.addGoal(name, 'time / time with a tenth of the devices', ms / (timesMs.get(tenth) ?? NaN), { atMost: 1.5 });
}

async function measureMaxima(
  { options, data, sheet, toCase }: Run,
  systems: ReadonlyMap<string, System>,
  { crew, node }: OurSystem,
): Promise<void> {
  const half = toMonth(data, data.devices, 2);
  const name = toCase(`daily maximum of ${half.ids.length} for ${days} days`);
  await crew.begin([node]);
  const timesMs = await timeInTurns(
    new Map([...systems].filter(([system]) => system !== tenth)),
    options.rounds,
    (system) => system.maxima(half),
  );
  await crew.end([node]);
  const ownMs = timesMs.get(ours) ?? NaN;
  for (const [system, ms] of timesMs) {
    sheet.addFigures(name, system, { ms }, options.rounds);
    if (system === ours) sheet.addGoal(name, 'ms', ms, { atMost: 1000 });
    else sheet.addGoal(name, `time / time of ${system}`, ownMs / ms, { atMost: 1 });
  }
}

async function measureLargeQuery(
  { options, data, sheet, toCase }: Run,
  { crew, node, mqttPort }: OurSystem,
): Promise<void> {
  const name = toCase('beside a query of all readings');
  const month = { fromMs: data.fromMs, toMs: data.fromMs + days * dayMs };
  const measureMiB = async (toMs: number): Promise<number> =>
    (await node.ask<number>('liveBytes', { ...month, toMs }, longMs)) / 2 ** 20;
  // The first run fills the caches.
  await measureMiB(month.toMs);
  const [shortMiB, longMiB] = [await measureMiB(month.fromMs + 3 * dayMs), await measureMiB(month.toMs)];

  const spec = { name: 'devices', module: 'bench/plant/fleet.ts', role: 'fleet' };
  const { agent: fleet } = await crew.add({ ...spec, options: { ports: [mqttPort], devices: 100 } });
  const measureP99 = async (seconds: number): Promise<number> =>
    (await fleet.ask<Waits>('report', { rate: 500, seconds }, longMs)).p99Ms;
  await measureP99(options.warmSeconds);
  const usual: number[] = [];
  const beside: number[] = [];
  const measureBeside = async (): Promise<void> => {
    beside.push(await measureP99(options.seconds));
    await node.ask('stopScanning');
  };
  for (let round = 0; round < options.rounds; round += 1) {
    usual.push(await measureP99(options.seconds));
    await Promise.all([node.ask('keepScanning', month, longMs), measureBeside()]);
  }
  const figures = {
    'usual p99 ms': median(usual),
    'p99 ms': median(beside),
    'MiB for 3 days': shortMiB,
    'MiB for 30 days': longMiB,
  };
  sheet.addFigures(name, ours, figures, options.rounds);
  sheet.addGoal(name, 'p99 of acknowledgements / usual p99', median(beside) / median(usual), { atMost: 2 });
  sheet.addGoal(name, 'memory for 30 days / for 3 days', longMiB / shortMiB, { atMost: 1.1 });
}

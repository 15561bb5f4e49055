/** What a system of the plant costs, from Linux's /proc. */
import { readdirSync, readFileSync } from 'node:fs';
import { errorText } from '../../src/base/errors.ts';
import { pause, until } from '../harness/clock.ts';
import type { Load, Waits } from './fleet.ts';
import type { Sent } from './reports.ts';
import type { System } from './systems.ts';

/** All but the wait and the memory are for one report. */
export interface Costs {
  readonly cpuUs: number;
  readonly p99Ms: number;
  readonly memoryMiB: number;
  /** The system calls that Linux counts for each process: those of the families of `read` and `write`. */
  readonly calls: number;
  /** `NaN` for a system that does not count them. */
  readonly syncs: number;
}

/** A system holds a rate if 99 % of the reports are acknowledged within this time, and the last one is stored within it. */
const heldMs = 1000;

/** Time for the last batch of a system that acknowledges before it stores. */
const lastBatchMs = 100;
const pollMs = 50;
const checkRate = 1000;

/** A load was too much for a system, and its reports cannot be checked any more. */
export class OverloadError extends Error {}

/**
 * The cost includes the time until the last report is stored. A question of the bench costs the system CPU time, so none lies between the two
 * readings, unless the system is late with its last report.
 */
export async function measureLoad(system: System, load: Load): Promise<Costs> {
  const { crew, keepers, pids } = system;
  await crew.begin(keepers);
  const syncsBefore = await countSyncs(system);
  const before = readCounters(pids());
  const { count, p99Ms } = await report(system, load);
  await pause(lastBatchMs);
  let after = readCounters(pids());
  if (!(await isStored(system))) {
    await untilStored(system);
    after = readCounters(pids());
  }
  const syncs = ((await countSyncs(system)) - syncsBefore) / count;
  await crew.end(keepers);
  const each = (name: keyof typeof after): number => (after[name] - before[name]) / count;
  const memoryMiB = readMemoryMiB(pids());
  return { cpuUs: each('cpuUs'), p99Ms, memoryMiB, calls: each('calls'), syncs };
}

/** The share of one core that each process uses without reports, in percent. */
export async function measureIdle({ pids }: System, seconds: number): Promise<number> {
  const before = readCpuUs(pids());
  await pause(seconds * 1000);
  return (readCpuUs(pids()) - before) / (seconds * 10_000) / pids().length;
}

/** Says whether the system keeps up with a load. */
export async function holds(system: System, load: Load): Promise<boolean> {
  return (await findLag(system, load)) === undefined;
}

/**
 * Says how the system falls behind a load, and how many cores it uses meanwhile; `undefined` if it keeps up. Rejects
 * with an `OverloadError` if it does not catch up afterwards.
 */
export async function findLag(system: System, load: Load): Promise<string | undefined> {
  const [startMs, startUs] = [performance.now(), readCpuUs(system.pids())];
  // It throws if a process has ended, which is a failure and no overload.
  const toLagText = (what: string): string => {
    const cores = (readCpuUs(system.pids()) - startUs) / 1000 / (performance.now() - startMs);
    return `in a load of ${load.seconds} s: ${what}, ${cores.toFixed(1)} cores used`;
  };
  const giveUp = (cause: unknown): never => {
    throw new OverloadError(toLagText(errorText(cause).split('\n')[0] ?? ''), { cause });
  };
  const { p99Ms } = await report(system, { ...load, p99MsMax: heldMs }).catch(giveUp);
  const acknowledgedMs = performance.now();
  // Only three nodes promise to store each report that they have acknowledged.
  await (system.name === 'three nodes' ? untilStored(system) : untilStored(system).catch(giveUp));
  const storedMs = performance.now() - acknowledgedMs;
  if (p99Ms <= heldMs && storedMs <= heldMs) return undefined;
  return toLagText(`p99 ${Math.round(p99Ms)} ms, last report stored ${Math.round(storedMs)} ms later`);
}

/** Rejects unless the system has every report and every alarm. */
export async function check({ fleet, keepers }: System, devices: number, firstHot = 0): Promise<void> {
  const sent: Sent = { count: await fleet.ask('sent'), devices, firstHot };
  await keepers[0].ask('check', sent, 600_000);
}

/**
 * Checks the system, lets the hot devices cool down and others become hot, and checks it again. The first check alone would pass a rule that has
 * done nothing since the warm-up.
 */
export async function checkWithNewAlarms(system: System, devices: number): Promise<void> {
  await check(system, devices);
  await report(system, { rate: checkRate, seconds: devices / checkRate, firstHot: 1 });
  await untilStored(system);
  await check(system, devices, 1);
}

function report({ fleet }: System, load: Load): Promise<Waits> {
  return fleet.ask('report', load, (load.seconds + 120) * 1000);
}

/** Waits until the system has stored as many reports as were sent. */
export function untilStored(system: System): Promise<void> {
  return until('the last report', () => isStored(system), 120_000, pollMs);
}

/** Nodes without a stream give no count, because a query of the history would add to their memory. They store before they acknowledge, and so do the peers that replicate. */
async function isStored({ fleet, keepers: [keeper] }: System): Promise<boolean> {
  return ((await keeper.ask<number | undefined>('stored')) ?? Infinity) >= (await fleet.ask<number>('sent'));
}

async function countSyncs({ keepers }: System): Promise<number> {
  return sum(await Promise.all(keepers.map((keeper) => keeper.ask<number | undefined>('syncs'))), Number);
}

function readCounters(pids: readonly number[]): Pick<Costs, 'cpuUs' | 'calls'> {
  const readCalls = (pid: number): number =>
    sum([/^syscr: (\d+)/m, /^syscw: (\d+)/m], (line) => readNumber(`/proc/${pid}/io`, line));
  return { cpuUs: readCpuUs(pids), calls: sum(pids, readCalls) };
}

/** The scheduler counts nanoseconds, which an idle process needs. */
export function readCpuUs(pids: readonly number[]): number {
  const tasks = pids.flatMap((pid) => readdirSync(`/proc/${pid}/task`).map((task) => `/proc/${pid}/task/${task}`));
  return sum(tasks, (task) => readNumber(`${task}/schedstat`, /^(\d+)/)) / 1000;
}

/** A page that the processes share counts once. */
export function readMemoryMiB(pids: readonly number[]): number {
  return sum(pids, (pid) => readNumber(`/proc/${pid}/smaps_rollup`, /^Pss:\s+(\d+)/m)) / 1024;
}

/** Sockets count too. */
export function readOpenFiles(pids: readonly number[]): number {
  return sum(pids, (pid) => readdirSync(`/proc/${pid}/fd`).length);
}

/** The limit of open files of this process, which its children inherit. */
export function readFilesMax(): number {
  return readNumber('/proc/self/limits', /^Max open files +(\d+)/m);
}

function readNumber(path: string, pattern: RegExp): number {
  return Number(pattern.exec(readFileSync(path, 'utf8'))?.[1]);
}

function sum<Item>(items: readonly Item[], read: (item: Item) => number): number {
  return items.reduce((total, item) => total + read(item), 0);
}

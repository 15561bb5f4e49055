/** A large fleet on real sockets reports to nodes with three replicas, a rule, a stream and a history. One node is killed and wiped. */
import { mkdtempSync, rmSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Agent, Crew } from '../harness/agents.ts';
import { pause } from '../harness/clock.ts';
import { readCpuUs, readFilesMax, readMemoryMiB } from '../plant/costs.ts';
import type { Load } from '../plant/fleet.ts';
import { type Nodes, startNodes } from '../plant/nodes.ts';
import type { Sent } from '../plant/reports.ts';
import type { Progress, RoamingSetup } from '../plant/roaming-fleet.ts';

const words = process.argv.slice(2).flatMap((word) => word.split('='));
/** `--partitions N`, for the history and the stream. */
const partitions = words.includes('--partitions') ? Number(words.splice(words.indexOf('--partitions'), 2)[1]) : 1;
/** All nodes share this machine, so a fleet that is too large for its cores measures only their overload. */
const defaultCount = Math.min(100_000, 18_000 * availableParallelism());
const count = Number(words.find((word) => !word.startsWith('--')) ?? defaultCount);
/** Each device reports once in a round. */
const roundSeconds = process.argv.includes('--smoke') ? 6 : 90;
const rate = count / roundSeconds;
const filesMax = readFilesMax();
/** A node refuses clients that would take its last 1,024 files, or its last quarter, and its data and peers need some more. */
const socketsMax = filesMax - Math.min(2000, filesMax / 3);
const shardCount = Math.ceil(count / socketsMax);
/** The others must have capacity for the devices of the killed node. */
const nodeCount = Math.max(3, shardCount + 1);

const place = { crew: new Crew(), folder: mkdtempSync(join(tmpdir(), 'scalebus-fleet-')) };
try {
  const row = await measure(await startNodes({ count: nodeCount, hasHistory: true, partitions }, place));
  const text =
    `${row.name} on ${row.nodes} nodes: all ${row.reports} reports and all alarms are there. Connected after ${row.connectS} s; ` +
    `${row.cpuUs} us of CPU time for a report, p99 ${row.p99Ms} ms, ${row.memoryMiB} MiB; the busiest node has ${row.busiestOfMean} times the mean CPU time. ` +
    `With the kill: p99 ${row.killP99Ms} ms, longest wait ${row.killMaxMs} ms, ${row.brokenConnections} connections ended or refused`;
  console.log(process.argv.includes('--json') ? JSON.stringify(row) : text);
} finally {
  await place.crew.stop();
  rmSync(place.folder, { recursive: true });
}

/** In the first round the devices become known, the second is measured, and in the third other devices become hot while a node dies. */
async function measure(nodes: Nodes) {
  showProgress('the plant is ready', nodes);
  const startMs = performance.now();
  const shards = await connect(nodes);
  const connectS = Math.round((performance.now() - startMs) / 1000);
  showProgress(`${count} devices are connected to ${nodeCount} nodes`, nodes);
  showProgress(`the first round has a p99 of ${(await runRound(shards, 0)).p99Ms} ms`, nodes);
  const readEach = (): number[] => nodes.pids().map((pid) => readCpuUs([pid]));
  const before = readEach();
  const calm = await runRound(shards, 0);
  const usedUs = readEach().map((after, index) => after - (before[index] ?? 0));
  const [totalUs, memoryMiB] = [usedUs.reduce((sum, one) => sum + one), Math.round(readMemoryMiB(nodes.pids()))];
  showProgress(`the second round has a p99 of ${calm.p99Ms} ms, ${Math.round(totalUs / count)} us a report`, nodes);
  const wiping = pause(roundSeconds * 200).then(() => nodes.wipeLeader(roundSeconds * 200));
  const [killed] = await Promise.all([runRound(shards, 1), wiping]);
  showProgress(`the round with the kill has a p99 of ${killed.p99Ms} ms`, nodes);
  await nodes.untilSettled();
  showProgress('all slots have their replicas', nodes);
  const sent: Sent = { count: 3 * count, devices: count, firstHot: 1 };
  await nodes.keepers[0].ask('check', sent, 600_000);
  const ends = await Promise.all(shards.map((shard) => shard.ask<Progress>('finish', undefined, 120_000)));
  return {
    name: `${count} reporting devices${partitions === 1 ? '' : ` with ${partitions} partitions`}`,
    nodes: nodeCount,
    reports: sent.count,
    connectS,
    cpuUs: Math.round(totalUs / count),
    p99Ms: calm.p99Ms,
    memoryMiB,
    busiestOfMean: Math.round((100 * Math.max(...usedUs) * nodeCount) / totalUs) / 100,
    killP99Ms: killed.p99Ms,
    killMaxMs: killed.maxMs,
    brokenConnections: ends.reduce((sum, { broken }) => sum + broken, 0),
  };
}

/** A run takes many minutes, and one that fails late should still leave its figures. */
function showProgress(text: string, { pids }: Nodes): void {
  const used = `${Math.round(readCpuUs(pids()) / 1e6)} s of CPU time, ${Math.round(readMemoryMiB(pids()))} MiB`;
  console.error(`${Math.round(process.uptime())} s: ${text}; the running nodes: ${used}`);
}

/** One process after the other, so that the nodes see no more connects at once than in the other benches. */
async function connect({ ports }: Nodes): Promise<readonly Agent[]> {
  const shards: Agent[] = [];
  for (let index = 0; index < shardCount; index += 1) {
    const options: RoamingSetup = { ports, devices: count, shard: { index, count: shardCount }, subscribes: true };
    const spec = { name: `devices${index}`, module: 'bench/plant/roaming-fleet.ts', role: 'fleet', options };
    const shard = place.crew.prepare(spec.name);
    await place.crew.create(shard, spec, 600_000);
    shards.push(shard);
  }
  return shards;
}

/** Rejects unless each report is acknowledged. */
async function runRound(shards: readonly Agent[], firstHot: number): Promise<{ p99Ms: number; maxMs: number }> {
  const load: Load = { rate, seconds: roundSeconds, firstHot };
  const waits = await Promise.all(shards.map((shard) => shard.ask<number[]>('report', load, 600_000)));
  const sorted = Float64Array.from(waits.flat()).toSorted();
  if (sorted.length !== count) throw new Error(`${sorted.length} of ${count} reports are acknowledged`);
  return { p99Ms: Math.round(sorted[Math.floor(count * 0.99)] ?? 0), maxMs: Math.round(sorted.at(-1) ?? 0) };
}

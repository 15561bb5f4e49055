/** The embedded registry beside etcd, ZooKeeper and databases. Every write is synced. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { itself } from '../contenders.ts';
import { until } from '../harness/clock.ts';
import type { LoopResult } from '../harness/closed-loop.ts';
import type { Round } from '../harness/lines.ts';
import { readProcess } from '../harness/meter.ts';
import type { Bench, Run } from '../harness/run.ts';
import { median } from '../harness/stats.ts';
import { roundOf } from '../suite/rpc.ts';
import type { Load } from './child.ts';
import { type RegistryCluster, withCluster } from './registry-cluster.ts';

const rivals = ['etcd', 'zookeeper', 'mariadb'];
const write = { name: 'write x64', work: 'write', payload: 100, concurrency: 64, rivals } as const;
const read = { name: 'read x64', work: 'read', payload: 100, concurrency: 64, rivals: ['etcd'] } as const;
const lock = { name: 'lock and release', work: 'lock', payload: undefined, concurrency: 1 } as const;
const failover = { name: 'leader killed', payload: undefined, concurrency: 1 };
const apply = { name: 'apply on 10 nodes', payload: undefined, concurrency: 1 };

/** The bench `registry`. */
export const registryBench: Bench = {
  name: 'registry',
  summary: 'writes, reads, locks, failover and apply with three voters, beside etcd, ZooKeeper and databases',
  cases: 5,
  async run(run) {
    for (const one of run.options.smoke ? [write] : [write, read]) {
      await run.measure('registry', [one], async (entry) =>
        withCluster(entry, async (cluster) => measure(run, cluster, one)),
      );
    }
    if (run.options.smoke) return;
    await run.alone(lock, async () => withCluster(itself, async (cluster) => measure(run, cluster, lock)));
    await run.alone(failover, async () => withCluster(itself, killLeader));
    await run.alone(apply, async () => withCluster(itself, applyEverywhere));
    goals(run);
  },
};

async function measure({ options }: Run, cluster: RegistryCluster, load: Omit<Load, 'seconds'>): Promise<Round> {
  const client = await cluster.addClient();
  await client.ask('check');
  await client.ask('run', { ...load, seconds: options.warmSeconds * 2 });
  const before = [client.pid, ...cluster.serverPids()].map((pid) => ({ pid, ...readProcess(pid) }));
  const answer = await client.ask<LoopResult>('run', { ...load, seconds: options.seconds });
  const sides = before.map(({ pid, cpuUs }) => {
    const now = readProcess(pid);
    return [pid === client.pid ? 'client' : 'servers', { ...now, cpuUs: now.cpuUs - cpuUs }] as const;
  });
  const figures =
    load.work === 'lock' ? { 'sync us': await client.ask<number>('syncUs', join(cluster.folder, 'bare')) } : {};
  return { ...roundOf(answer, sides), figures };
}

async function killLeader({ voters, addClient }: RegistryCluster): Promise<Round> {
  const client = await addClient();
  await client.ask('check');
  const findLeader = async (): Promise<number> =>
    (await Promise.all(voters.map(async (voter) => voter.ask('leads')))).indexOf(true);
  await until('a leader', async () => (await findLeader()) >= 0);
  const leader = voters[await findLeader()];
  assert.ok(leader !== undefined);
  const start = performance.now();
  leader.signal('SIGKILL');
  await until('a write', async () => client.ask<boolean>('write'));
  const figures = { 'next write ms': performance.now() - start };
  const { wrong, failed } = await client.ask<LoopResult>('run', { ...read, seconds: 0.1 });
  assert.equal(wrong + failed, 0, 'a confirmed write is gone');
  return { figures };
}

async function applyEverywhere({ voters, addClient }: RegistryCluster): Promise<Round> {
  const client = await addClient();
  const nodes = [...voters, client, ...(await Promise.all(Array.from({ length: 6 }, addClient)))];
  await Promise.all(nodes.map(async (node) => node.ask('watch')));
  const startsUs = await client.ask<number[]>('apply', 101, 120_000);
  const arrivals = await Promise.all(nodes.map(async (node) => node.ask<number[]>('arrivals')));
  for (const times of arrivals) assert.equal(times.length, startsUs.length, 'a node has missed a value');
  // The first one loads the module on each node.
  const delays = startsUs
    .map((start, index) => Math.max(...arrivals.map((times) => times[index] ?? 0)) - start)
    .slice(1);
  return { p50us: median(delays), p99us: delays.toSorted((left, right) => left - right).at(-2) ?? 0 };
}

function goals(run: Run): void {
  const cpuGoal = (name: string, peer: string, atMost: number, mine = 'scalebus'): void => {
    const [ours, theirs] = [mine, peer].map((one) => run.line(name, one)?.cpuUsPerOpBySide?.['servers']);
    if (ours !== undefined && theirs !== undefined) {
      run.goal(name, `server CPU of ${mine} / ${peer}`, Number((ours / theirs).toPrecision(3)), { atMost });
    }
  };
  for (const peer of rivals) {
    run.ratioGoal(write.name, peer, 1);
    cpuGoal(write.name, peer, 0.5);
  }
  cpuGoal(write.name, 'mariadb', 0.5, 'scalebus-one-voter');
  cpuGoal(write.name, 'etcd-grpc', 1);
  cpuGoal(read.name, 'etcd-grpc', 0.5);
  const timeGoal = (name: string, metric: string, value: number | undefined, atMost: number): void => {
    if (value !== undefined) run.goal(name, metric, value, { atMost });
  };
  const [locked, killed, applied] = [lock, failover, apply].map(({ name }) => run.line(name, 'scalebus'));
  timeGoal(lock.name, 'p50 us, two syncs + 1 ms', locked?.p50us, 2 * (locked?.figures?.['sync us'] ?? 0) + 1000);
  timeGoal(failover.name, 'next write ms', killed?.figures?.['next write ms'], 2500);
  timeGoal(apply.name, 'p99 us', applied?.p99us, 300_000);
}

/** Runs of a job from their start to their stored result, beside BullMQ, and with a million runs waiting. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Entry } from '../contender.ts';
import { chooseEntries, itself } from '../contenders.ts';
import { jobCases } from '../goals.ts';
import { type Agent, Crew } from '../harness/agents.ts';
import type { Outcome } from '../harness/lines.ts';
import { readProcess } from '../harness/meter.ts';
import { missing, serverOf } from '../harness/needs.ts';
import { freePort } from '../harness/ports.ts';
import type { Run } from '../harness/run.ts';
import { compareRounds, tidyNumber } from '../harness/stats.ts';
import { type Contest, type Entrant, runContest } from '../headline/contest.ts';
import type { BenchOptions } from '../options.ts';
import type { ServerSetup } from './queue.ts';
import type { Load } from './steady-load.ts';

const batches: Load = { waiting: 2000, batch: 500, producers: 2, concurrency: 200 };
const singles: Load = { waiting: 2000, batch: 1, producers: 64, concurrency: 8 };
const common = { bench: 'jobs', ours: ['scalebus'], turnSeconds: 0.8, roundsPerBatch: 2, hasRestarts: false };
const modules: Readonly<Record<string, string>> = {
  scalebus: 'bench/jobs/scalebus.ts',
  limit: 'bench/jobs/bare-queue.ts',
};
const warmSeconds = 4;
const fillMs = 300_000;
const memory = 'peak MB of the server';

/** The bench `jobs`. */
export async function runJobsBench(options: BenchOptions): Promise<Outcome> {
  const large = options.smoke ? 10_000 : 1_000_000;
  const contests = [
    compareSystems(jobCases.batches, batches),
    compareSystems(jobCases.single, singles),
    ...(options.ours ? [compareLengths(large)] : []),
  ];
  const runs: Run[] = [];
  for (const contest of contests) {
    if (contest.name.includes(options.only ?? '')) runs.push((await runContest(contest, options)).run);
  }
  return { lines: runs.flatMap(({ lines }) => lines), isBroken: false, isFailed: runs.some(({ failed }) => failed) };
}

function compareSystems(name: string, load: Load): Contest & { readonly name: string } {
  return {
    ...common,
    name,
    subject: { payload: '100 B', concurrency: load.concurrency },
    figure: 'ops/s',
    listEntrants: ({ options }) =>
      chooseEntries({ ...options, kind: 'jobs' }).map((entry) => toEntrant(entry, { name, load }, options)),
    addGoals: (run, read) => {
      const { median } = compareRounds(read('scalebus'), read('bullmq-synced'));
      if (!Number.isNaN(median)) run.goal(name, 'rate / bullmq-synced', median, { atLeast: 1 });
    },
  };
}

function compareLengths(waiting: number): Contest & { readonly name: string } {
  const [small, name] = [describeLength(batches.waiting), describeLength(waiting)];
  // A line has only the median of the turns.
  let peakMb = 0;
  return {
    ...common,
    name,
    subject: { payload: '100 B', concurrency: batches.concurrency },
    figure: 'CPU us',
    listEntrants: ({ options }) => [
      toEntrant(itself, { name: small, load: batches }, options),
      toEntrant(itself, { name, load: { ...batches, waiting } }, options, (mb) => (peakMb = mb)),
    ],
    addGoals: (run, read) => {
      const { median } = compareRounds(read('scalebus', name), read('scalebus', small));
      if (Number.isNaN(median)) return;
      run.goal(name, `CPU of a run / that with ${small}`, median, { atMost: 1.2 });
      run.goal(name, memory, peakMb, { atMost: 500 });
    },
  };
}

function describeLength(waiting: number): string {
  return `${waiting.toLocaleString('en')} waiting`;
}

function toEntrant(
  entry: Entry,
  { name, load }: { name: string; load: Load },
  options: BenchOptions,
  onPeak?: (mb: number) => void,
): Entrant {
  const module = modules[entry.name] ?? entry.module;
  return {
    peer: entry.name,
    case: name,
    ...serverOf(entry),
    findObstacle: () => missing(entry),
    async start(defer) {
      const [crew, port, folder] = [new Crew(), await freePort(), mkdtempSync(join(tmpdir(), 'bench-jobs-'))];
      defer(() => rmSync(folder, { recursive: true }));
      defer(() => crew.stop());
      const { pid: serverPid, agents } = await startServer(crew, { ...entry, module }, { port, folder });
      const client = crew.prepare(`${entry.name} client`);
      await crew.create(client, { name: client.name, module, role: 'client', options: { port, load } }, fillMs);
      const profiled = options.profileDir === undefined ? [] : [...agents, client];
      return {
        listPids: () => [serverPid, client.pid],
        warmUp: () => client.ask('turn', Math.max(options.warmSeconds, options.smoke ? 0 : warmSeconds)),
        takeTurn: async () => {
          await crew.begin(profiled);
          const turn = await client.ask<{ ops: number; opsPerSec: number }>('turn', options.seconds);
          await crew.end(profiled);
          const peakMb = tidyNumber(readProcess(serverPid).rssPeakBytes / 1e6);
          onPeak?.(peakMb);
          return { ...turn, figures: { [memory]: peakMb } };
        },
        check: () => client.ask('check'),
      };
    },
  };
}

/** Returns the id of the process that keeps the runs, and that process in `agents` if `--profile` can reach it. */
async function startServer(
  crew: Crew,
  { name, module, broker }: Entry,
  setup: ServerSetup,
): Promise<{ readonly pid: number; readonly agents: readonly Agent[] }> {
  if (typeof broker !== 'object') {
    const { agent } = await crew.add({ name, module, role: 'server', options: setup });
    return { pid: agent.pid, agents: [agent] };
  }
  const options = { ...setup, program: broker.program, args: [...broker.args(setup.port), '--dir', setup.folder] };
  const { info: pid } = await crew.add<number>({ name, module: 'bench/harness/broker.ts', role: 'program', options });
  return { pid, agents: [] };
}

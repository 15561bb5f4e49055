/** A stream with three replicas, which a fourth process writes and reads over the network. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Entry } from '../contender.ts';
import { Crew } from '../harness/agents.ts';
import type { Round } from '../harness/lines.ts';
import { readProcess } from '../harness/meter.ts';
import type { Bench, Case, Run } from '../harness/run.ts';
import type { BenchOptions } from '../options.ts';
import { inFlight, recordBytes, type StreamClient, type Work } from './client.ts';
import { type Place, startCluster, type Sync } from './clusters.ts';

interface CopiesCase extends Case {
  readonly sync: Sync;
  readonly isRead: boolean;
}

type Rounds = ReadonlyMap<string, Round[]>;

const base = { payload: recordBytes, concurrency: inFlight, hasCheapRounds: true };
const all: readonly CopiesCase[] = [
  { ...base, name: 'write, no sync', sync: 'written', isRead: false },
  { ...base, name: 'read', sync: 'written', isRead: true },
  { ...base, name: 'write, synced', sync: 'synced', isRead: false },
];
/** Four processes share two cores with their JIT compilers. */
export const warmSeconds: Readonly<Record<string, number>> = { scalebus: 5, kafka: 12 };

/** The bench `copies`. */
export const copiesBench: Bench = {
  name: 'copies',
  summary:
    'records of 100 B to a stream with three replicas and back, from a fourth process, beside JetStream and Kafka',
  cases: all.length,
  async run(run) {
    const cases = run.options.smoke ? all.slice(0, 2) : all.filter(({ name }) => run.isChosen(name));
    // A cluster starts slowly, and an idle one takes processor time. So one contender runs all its rounds before the next one starts.
    const results = new Map<string, Promise<Rounds>>();
    const nextRound = async (entry: Entry, { name }: Case): Promise<Round> => {
      const rounds = results.get(entry.name) ?? measureCluster(entry, cases, run);
      results.set(entry.name, rounds);
      return (await rounds).get(name)?.shift() ?? {};
    };
    await run.measure('copies', cases, nextRound, { takesPart: () => true });
    for (const { name } of cases) run.ratioGoal(name, 'jetstream', 2);
  },
};

async function measureCluster(entry: Entry, cases: readonly CopiesCase[], { options }: Run): Promise<Rounds> {
  const place: Place = { crew: new Crew(), folder: mkdtempSync(join(tmpdir(), 'bench-copies-')), ends: [] };
  const rounds = new Map<string, Round[]>();
  try {
    const open = await startCluster(entry, place);
    for (const sync of new Set(cases.map((one) => one.sync))) {
      const client = await open(sync);
      await client.write(0.1);
      await client.read();
      // The servers have compiled their code for the second stream.
      const seconds = options.smoke ? 0 : (warmSeconds[entry.name] ?? 0) / (rounds.size === 0 ? 1 : 2);
      await client.write(Math.max(seconds, options.warmSeconds));
      const own = cases.filter((one) => one.sync === sync);
      const profiled = options.profileDir === undefined ? [] : (client.agents ?? []);
      for (const one of own) {
        await place.crew.begin(profiled);
        rounds.set(one.name, await measureRounds(client, one, options));
        await place.crew.end(profiled);
      }
      if (!own.some(({ isRead }) => isRead)) await client.read();
    }
    return rounds;
  } finally {
    await Promise.all([place.crew.stop(), ...place.ends.map((end) => end())]);
    rmSync(place.folder, { recursive: true, force: true });
  }
}

async function measureRounds(client: StreamClient, { isRead }: CopiesCase, options: BenchOptions): Promise<Round[]> {
  const work = (): Promise<Work> => (isRead ? client.read() : client.write(options.seconds));
  const readCpuUs = (): number[] => client.pids.map((pid) => readProcess(pid).cpuUs);
  if (isRead) await work();
  const rounds: Round[] = [];
  while (rounds.length < options.rounds) {
    const before = readCpuUs();
    const { records, seconds } = await work();
    const used = readCpuUs().map((cpuUs, at) => (cpuUs - (before[at] ?? 0)) / records);
    rounds.push({
      opsPerSec: records / seconds,
      cpuUsPerOpBySide: { client: used.pop() ?? 0, servers: used.reduce((sum, cpuUs) => sum + cpuUs, 0) },
      rssPeakMiB: Math.max(...client.pids.map((pid) => readProcess(pid).rssPeakBytes)) / 2 ** 20,
    });
  }
  return rounds;
}

/** The echo of the bench `rpc` between two programs in Java or Go. */
import type { Entry } from '../contender.js';
import type { LoopResult } from '../harness/closed-loop.js';
import { startJava } from '../harness/java.js';
import type { LineProcess } from '../harness/line-process.js';
import { readProcess } from '../harness/meter.js';
import { startNatsClient } from '../harness/nats.js';
import { javaBuildOf } from '../harness/needs.js';
import type { costOf, RunningBroker } from '../harness/run.js';

/** The load of one round. */
export interface ProgramLoad {
  readonly bytes: number;
  readonly concurrency: number;
  readonly seconds: number;
}

/** The result of one round, and the cost of all processes. */
export interface ProgramRound {
  readonly answer: LoopResult;
  readonly sides: Parameters<typeof costOf>[1];
}

/** On two cores, the JIT compiler of Java shares the processor with the load and needs this time. */
const warmSeconds = { java: 12, go: 1 };
const javaFlags = ['-Xms512m', '-Xmx512m', '-XX:+UseParallelGC', '-Dio.netty.leakDetection.level=disabled'];

/** Starts both processes, warms them up and measures once. The client compares every answer. */
export async function measurePrograms(
  entry: Entry,
  broker: RunningBroker,
  { bytes, concurrency, seconds }: ProgramLoad,
): Promise<ProgramRound> {
  const started = new Map<string, LineProcess>();
  const start = (side: string, ...args: string[]): LineProcess => {
    const program =
      entry.go === true
        ? startNatsClient(side === 'server' ? 'echo' : 'calls', [broker.address ?? ''])
        : startJavaSide(entry, args);
    started.set(side, program);
    return program;
  };
  try {
    const client = start('client', await start('server').readLine());
    const run = async (time: number): Promise<LoopResult> => {
      client.writeLine([bytes, concurrency, Math.round(time * 1000)].join(' '));
      return JSON.parse(await client.readLine()) as LoopResult;
    };
    // Several runs, so that the end of a run is compiled too.
    for (let slice = 0; slice < 4; slice += 1) await run(warmSeconds[entry.go === true ? 'go' : 'java'] / 4);
    const before = [...started].map(([side, { pid }]) => ({ side, pid, cpuUs: readProcess(pid).cpuUs }));
    const brokerBefore = await broker.cost();
    const answer = await run(seconds);
    const sides = before.map(({ side, pid, cpuUs }) => {
      const now = readProcess(pid);
      return [side, { cpuUs: now.cpuUs - cpuUs, rssPeakBytes: now.rssPeakBytes }] as const;
    });
    const ofBroker = await broker.cost();
    return { answer, sides: [...sides, ['broker', { ...ofBroker, cpuUs: ofBroker.cpuUs - brokerBefore.cpuUs }]] };
  } finally {
    await Promise.all([...started.values()].map(async (program) => program.stop()));
  }
}

function startJavaSide({ module }: Entry, args: readonly string[]): LineProcess {
  const build = javaBuildOf(module);
  if ('missing' in build) throw new Error(build.missing);
  return startJava(build.classPath, [...javaFlags, 'Echo', ...args]);
}

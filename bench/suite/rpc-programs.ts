/** The echo of the bench `rpc` between two programs in Java or Go. */
import type { Entry } from '../contender.ts';
import type { LoopResult } from '../harness/closed-loop.ts';
import { startJava } from '../harness/java.ts';
import type { LineProcess } from '../harness/line-process.ts';
import { readProcess } from '../harness/meter.ts';
import { startNatsClient } from '../harness/nats.ts';
import { javaBuildOf } from '../harness/needs.ts';
import type { costOf, RunningBroker } from '../harness/run.ts';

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

/** A server and its client. The client compares every answer. */
export interface Programs {
  /** By side. */
  readonly pids: ReadonlyMap<string, number>;
  warmUp(): Promise<void>;
  run(seconds: number): Promise<LoopResult>;
  stop(): Promise<unknown>;
}

/** Starts both processes. The caller stops them. */
export async function startPrograms(
  entry: Entry,
  broker: RunningBroker,
  { bytes, concurrency }: Omit<ProgramLoad, 'seconds'>,
): Promise<Programs> {
  const start = (role: 'echo' | 'calls', ...args: string[]): LineProcess =>
    entry.go === true ? startNatsClient(role, [broker.address ?? '']) : startJavaSide(entry, args);
  const server = start('echo');
  // A program that does not answer has ended, or was killed.
  const client = start('calls', await server.readLine());
  const run = async (seconds: number): Promise<LoopResult> => {
    client.writeLine([bytes, concurrency, Math.round(seconds * 1000)].join(' '));
    return JSON.parse(await client.readLine()) as LoopResult;
  };
  return {
    pids: new Map(Object.entries({ server: server.pid, client: client.pid })),
    // Several runs, so that the end of a run is compiled too.
    warmUp: async () => {
      for (let slice = 0; slice < 4; slice += 1) await run(warmSeconds[entry.go === true ? 'go' : 'java'] / 4);
    },
    run,
    stop: () => Promise.all([server.stop(), client.stop()]),
  };
}

/** Starts both processes, warms them up and measures once. */
export async function measurePrograms(entry: Entry, broker: RunningBroker, load: ProgramLoad): Promise<ProgramRound> {
  const programs = await startPrograms(entry, broker, load);
  try {
    await programs.warmUp();
    const before = [...programs.pids].map(([side, pid]) => ({ side, pid, cpuUs: readProcess(pid).cpuUs }));
    const brokerBefore = await broker.cost();
    const answer = await programs.run(load.seconds);
    const sides = before.map(({ side, pid, cpuUs }) => {
      const now = readProcess(pid);
      return [side, { cpuUs: now.cpuUs - cpuUs, rssPeakBytes: now.rssPeakBytes }] as const;
    });
    const ofBroker = await broker.cost();
    return { answer, sides: [...sides, ['broker', { ...ofBroker, cpuUs: ofBroker.cpuUs - brokerBefore.cpuUs }]] };
  } finally {
    await programs.stop();
  }
}

function startJavaSide({ module }: Entry, args: readonly string[]): LineProcess {
  const build = javaBuildOf(module);
  if ('missing' in build) throw new Error(build.missing);
  return startJava(build.classPath, [...javaFlags, 'Echo', ...args]);
}

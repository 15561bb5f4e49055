/** The echo of the bench `rpc` between two Java processes. */
import type { LoopResult } from '../harness/closed-loop.js';
import { JavaProcess } from '../harness/java.js';
import { readProcess } from '../harness/meter.js';
import type { costOf } from '../harness/run.js';

/** The load of one round. */
export interface JavaLoad {
  readonly bytes: number;
  readonly concurrency: number;
  readonly seconds: number;
}

/** The result of one round, and the cost of both processes. */
export interface JavaRound {
  readonly answer: LoopResult;
  readonly sides: Parameters<typeof costOf>[1];
}

/** On two cores, the JIT compiler shares the processor with the load and needs this time. */
const warmSeconds = 12;
const javaFlags = ['-Xms512m', '-Xmx512m', '-XX:+UseParallelGC', '-Dio.netty.leakDetection.level=disabled'];

/** Starts both processes, warms them up and measures once. The client compares every answer. */
export async function measureJava(classPath: string, { bytes, concurrency, seconds }: JavaLoad): Promise<JavaRound> {
  const started = new Map<string, JavaProcess>();
  const start = (side: string, ...args: string[]): JavaProcess => {
    const program = new JavaProcess(classPath, [...javaFlags, 'Echo', ...args]);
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
    for (let slice = 0; slice < 4; slice += 1) await run(warmSeconds / 4);
    const before = [...started].map(([side, { pid }]) => ({ side, pid, cpuUs: readProcess(pid).cpuUs }));
    const answer = await run(seconds);
    const sides = before.map(({ side, pid, cpuUs }) => {
      const now = readProcess(pid);
      return [side, { cpuUs: now.cpuUs - cpuUs, rssPeakBytes: now.rssPeakBytes }] as const;
    });
    return { answer, sides };
  } finally {
    await Promise.all([...started.values()].map(async (program) => program.stop()));
  }
}

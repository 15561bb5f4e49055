/** Appending to a log on the disk and reading it again. */
import { Crew } from '../harness/agents.ts';
import type { Round } from '../harness/lines.ts';
import type { Bench, Case, Run } from '../harness/run.ts';
import type { Entry } from '../contender.ts';
import type { LogOptions, LogResult } from './child.ts';
import { runNodeCases } from './node-cases.ts';

interface LogCase extends Case {
  readonly isSynced: boolean;
  readonly isRead: boolean;
}

const rivals = ['limit'];

function appendCase(payload: number, concurrency: number, isSynced: boolean): LogCase {
  const name = `append ${payload.toString()} B x${concurrency.toString()}${isSynced ? ', synced' : ''}`;
  return { name, payload, concurrency, isSynced, isRead: false, rivals };
}

const all: readonly LogCase[] = [
  appendCase(200, 1024, true),
  appendCase(200, 1024, false),
  appendCase(200, 1, true),
  { name: 'read 200 B', payload: 200, concurrency: 1024, isSynced: false, isRead: true, rivals },
  { name: 'read iot', payload: 'iot', concurrency: 1024, isSynced: false, isRead: true, rivals },
];

/** The bench `log`. */
export const logBench: Bench = {
  name: 'log',
  summary: 'records a second to a log on the disk and back, beside a bare file, and streams inside one node',
  cases: all.length,
  async run(run) {
    const cases = run.options.smoke ? all.slice(0, 1) : all;
    await run.measure('log', cases, async (entry, one) => measure(run, entry, one as LogCase));
    goals(run);
    await runNodeCases(run);
  },
};

async function measure(run: Run, entry: Entry, one: LogCase): Promise<Round> {
  const crew = new Crew();
  try {
    const { seconds, warmSeconds } = run.options;
    const options: LogOptions = {
      module: entry.module,
      payload: one.payload ?? 0,
      isSynced: one.isSynced,
      inFlight: one.concurrency,
      seconds,
      warmSeconds,
    };
    const { agent } = await crew.add({ name: entry.name, module: 'bench/log/child.ts', role: 'log', options });
    const appended = await agent.ask<LogResult>('append', undefined, 180_000);
    const {
      records,
      seconds: taken,
      cpuUs,
      p50us,
      p99us,
    } = one.isRead ? await agent.ask<LogResult>('read', appended.records, 180_000) : appended;
    return {
      opsPerSec: records / taken,
      ...(p50us === undefined || p99us === undefined ? {} : { p50us, p99us }),
      cpuUsPerOpBySide: { process: cpuUs / records },
    };
  } finally {
    await crew.stop();
  }
}

function goals(run: Run): void {
  const [synced, written] = all.map(({ name }) => name);
  ratioToLimit(run, synced ?? '', 0.7);
  ratioToLimit(run, written ?? '', 0.6);
  rateGoal(run, written ?? '', 500_000);
  rateGoal(run, 'read iot', 1_000_000);
}

function ratioToLimit(run: Run, name: string, atLeast: number): void {
  const ratio = run.line(name, 'scalebus')?.ratioToLimit;
  if (ratio !== undefined) run.goal(name, 'rate / bare file', ratio, { atLeast });
}

function rateGoal(run: Run, name: string, atLeast: number): void {
  const rate = run.line(name, 'scalebus')?.opsPerSec;
  if (rate !== undefined) run.goal(name, 'records/s', rate, { atLeast });
}

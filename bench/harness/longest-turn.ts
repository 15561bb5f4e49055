import { existsSync, openSync, readSync } from 'node:fs';

const schedulerPath = '/proc/thread-self/schedstat';
const scheduler = existsSync(schedulerPath) ? openSync(schedulerPath, 'r') : undefined;
const schedulerText = Buffer.alloc(100);

/** The CPU time of this thread, with garbage collection. Only Linux says it; elsewhere this is the time of all threads. */
function readCpuMs(): number {
  if (scheduler === undefined) return Object.values(process.cpuUsage()).reduce((sum, us) => sum + us / 1000, 0);
  const length = readSync(scheduler, schedulerText, { position: 0 });
  return Number(schedulerText.toString('latin1', 0, length).split(' ')[0]) / 1e6;
}

/** Measures the CPU time of each turn of this process. */
export class LongestTurn {
  /** The most since the start, or since it was set to 0. */
  cpuMs = 0;

  constructor(periodMs: number) {
    let lastMs = readCpuMs();
    setInterval(() => {
      const nowMs = readCpuMs();
      [lastMs, this.cpuMs] = [nowMs, Math.max(this.cpuMs, nowMs - lastMs)];
    }, periodMs).unref();
  }
}

/** Disturbs a system, and watches the fleet until it is served again. */
import { pause } from '../../harness/clock.ts';
import { CpuMeter } from '../../harness/cpu-meter.ts';
import type { Ending } from '../../plant/roaming-device.ts';
import type { Server } from './server.ts';
import type { StormFleet } from './storm-fleet.ts';
import type { PhaseName, StormOptions } from './storm-options.ts';

/** A running system with its devices. */
export interface Scene {
  readonly servers: readonly Server[];
  readonly fleet: StormFleet;
  readonly options: StormOptions;
}

/** bench/METHOD.md explains them. */
export interface PhaseFigures extends Watched, Readonly<Record<Ending, number>> {
  readonly awayMaxS: number;
  readonly logins: number;
  readonly loginsPerS: number;
  readonly p99Ms: number;
  readonly devicesCpuS: number;
  readonly devicesByServer: readonly number[];
}

interface Watched {
  /** Missing if the fleet was not served within the limit. */
  readonly servedS: number | undefined;
  readonly servedPercent: number;
  readonly lengthS: number;
  readonly cpuS: number;
  readonly memoryMiB: number;
}

interface Phase {
  readonly act: (scene: Scene) => unknown;
  /** For how long it is watched after that, at least. A server that has come back may disturb the fleet only later. */
  readonly watchMs: number;
}

const servedShareMin = 0.99;
const calmMs = 5000;
const sampleMs = 250;

const phases: Readonly<Record<PhaseName, Phase>> = {
  connect: { act: ({ fleet, options }) => fleet.start(options.spreadMs), watchMs: 0 },
  steady: { act: () => undefined, watchMs: 25_000 },
  kill: { act: ({ servers }) => servers[0]?.stop('SIGKILL'), watchMs: 10_000 },
  back: { act: ({ servers }) => servers[0]?.start(), watchMs: 15_000 },
  // After a kill the first server has no devices.
  drain: {
    act: ({ servers }) => restart(servers.length > 1 ? servers.slice(1, 2) : servers, 'SIGTERM'),
    watchMs: 10_000,
  },
  blackout: { act: ({ servers }) => restart(servers, 'SIGKILL'), watchMs: 0 },
};

/** Rejects if a server ends by itself, or does not stop or start. */
export async function measurePhase(name: PhaseName, scene: Scene): Promise<PhaseFigures> {
  const { fleet, servers, options } = scene;
  const [tally, startMs, cpuBefore] = [fleet.beginTally(), performance.now(), process.cpuUsage()];
  let earliestEndMs = Infinity;
  const act = async (): Promise<void> => {
    try {
      await phases[name].act(scene);
    } finally {
      earliestEndMs = performance.now() + phases[name].watchMs * options.watchFactor;
    }
  };
  const measure = async (): Promise<PhaseFigures> => {
    const watched = await watch(scene, () => performance.now() >= earliestEndMs);
    const { user, system } = process.cpuUsage(cpuBefore);
    const { loginsMs, waitsMs } = tally;
    const ready = fleet.devices.filter(({ isReady }) => isReady);
    return {
      ...watched,
      awayMaxS: toSeconds(tally.awayMaxMs),
      logins: loginsMs.length,
      loginsPerS: Math.round(
        watched.servedS === undefined ? loginsMs.length / watched.lengthS : toLoginRate(loginsMs, startMs),
      ),
      ...tally.endings,
      p99Ms: Math.round(Float64Array.from(waitsMs).toSorted()[Math.floor(waitsMs.length * 0.99)] ?? 0),
      devicesCpuS: toSeconds((user + system) / 1000),
      devicesByServer: servers.map((_, index) => ready.filter(({ attempt }) => attempt.server === index).length),
    };
  };
  const work = [measure(), act()] as const;
  // A restart that is still under way would start its server after the caller has cleaned up.
  await Promise.allSettled(work);
  return (await Promise.all(work))[0];
}

/** Logins a second. It leaves out the last tenth, which shows the pauses of the devices more than the speed of the servers. */
export function toLoginRate(loginsMs: readonly number[], startMs: number): number {
  const count = Math.ceil(loginsMs.length * 0.9);
  return (count * 1000) / ((loginsMs[count - 1] ?? Infinity) - startMs);
}

async function watch({ fleet, servers, options }: Scene, mayEnd: () => boolean): Promise<Watched> {
  const meter = new CpuMeter(() => servers.flatMap(({ pid }) => pid ?? []));
  const startMs = performance.now();
  let [cpuUs, memoryMiB] = [0, 0];
  let servedMs: number | undefined = 0;
  for (;;) {
    await pause(sampleMs);
    for (const server of servers) server.checkAlive();
    cpuUs += meter.takeUs();
    memoryMiB = Math.max(memoryMiB, Math.round(servers.reduce((sum, server) => sum + server.readMemoryMiB(), 0)));
    const { servedShare, awayCount } = fleet.sample();
    const elapsedMs = performance.now() - startMs;
    servedMs = servedShare < servedShareMin ? undefined : (servedMs ?? elapsedMs);
    // A recovery counts only if it lasts, also at the limit.
    if (servedMs !== undefined && elapsedMs - servedMs < calmMs * options.watchFactor) continue;
    const isLate = elapsedMs >= options.limitMs;
    if (servedMs === undefined ? isLate : mayEnd() && (isLate || awayCount === 0)) {
      const servedS = servedMs === undefined ? undefined : toSeconds(servedMs);
      const servedPercent = Math.floor(servedShare * 1000) / 10;
      return { servedS, servedPercent, lengthS: toSeconds(elapsedMs), cpuS: toSeconds(cpuUs / 1000), memoryMiB };
    }
  }
}

async function restart(servers: readonly Server[], signal: 'SIGKILL' | 'SIGTERM'): Promise<void> {
  await Promise.all(servers.map((server) => server.stop(signal)));
  await Promise.all(servers.map((server) => server.start()));
}

function toSeconds(ms: number): number {
  return Math.round(ms / 100) / 10;
}

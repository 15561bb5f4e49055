import { inspect } from 'node:util';
import { SeededRandom } from '../../src/base/random.ts';
import type { NodeOptions } from '../../src/node/options/node-options.ts';
import { listQueries } from './final-queries.ts';
import type { Observations } from './observations.ts';
import { outcomeOf } from './outcome-of.ts';
import { type RoutineEvent, runEvent } from './routine-events.ts';
import { type RunStore, Site } from './site.ts';
import type { Workload } from './workload.ts';

/** One of two ways that should give the same result. */
export interface Side {
  /** Seeds the workloads and the simulator. */
  readonly seed: number;
  readonly workloads: readonly Workload[];
  readonly events: readonly RoutineEvent[];
  /** The default is `stream`. Routine events need it, because they expect the servers to be the voters. */
  readonly runStore?: RunStore;
}

/** Time after the last action and event. It outlasts the grace period of devices after a restart, and all retries. */
const quietMs = 45_000;
const dayLimitMs = 30 * 60_000;

/**
 * Runs a day on a new site. An exception of a workload or procedure ends the day, and is recorded under `failure`.
 */
export async function runDay(side: Side, logger?: NodeOptions['logger']): Promise<Observations> {
  const observations = new Map<string, unknown[]>();
  const record = (key: string, value: unknown): void => {
    const values = observations.get(key) ?? [];
    observations.set(key, values);
    values.push(JSON.parse(JSON.stringify(value ?? null)));
  };
  const queries = await listQueries(side.workloads);
  const site = new Site(side.seed, logger, side.runStore);
  const day = async (): Promise<void> => {
    await runWorkloads(site, side, record);
    for (const query of queries) record(`GET ${query}`, await outcomeOf(site.http.get(query)));
  };
  try {
    await site.sim.settle(day(), dayLimitMs);
  } catch (error) {
    record('failure', `at ${Math.round(site.nowMs)} ms: ${inspect(error)}`);
  } finally {
    site.web.stop();
  }
  return observations;
}

async function runWorkloads(
  site: Site,
  { seed, workloads, events }: Side,
  record: (key: string, value: unknown) => void,
): Promise<void> {
  const started = workloads.map((workload) =>
    workload.start({
      site,
      random: new SeededRandom(seed).fork(workload.name),
      record: (key, value) => record(`${workload.name}/${key}`, value),
    }),
  );
  site.serve = (node) => Promise.all(started.map(async (workload) => workload.serve?.(node)));
  await site.open(
    workloads.flatMap(({ resources }) => resources ?? []),
    workloads.flatMap(({ edgeResources }) => edgeResources ?? []),
  );
  await Promise.all(started.map(async (workload) => workload.prepare?.()));
  await site.sleep(3000);
  await Promise.all([...started.map((workload) => workload.run()), runEvents(site, events)]);
  await site.sleep(quietMs);
  for (const workload of started) await workload.finish?.();
}

async function runEvents(site: Site, events: readonly RoutineEvent[]): Promise<void> {
  const startMs = site.nowMs;
  for (const event of events) {
    await site.sleep(Math.max(0, startMs + event.atMs - site.nowMs));
    await runEvent(site, event, new SeededRandom(event.seed));
  }
}

import type { JobContext } from './job-context.js';
import { findEnded, scheduledKey } from './job-records.js';

const writesMax = 50;

/** Deletes the runs of one shard that ended more than `keepMs` ago. The last run by the schedule stays. */
export async function deleteOldRuns({ registry, paths, clock, settings }: JobContext, shard: number): Promise<void> {
  const { entries } = await registry.list(paths.shard(shard));
  const oldestMs = clock.wallMs() - settings.keepMs;
  const kept = paths.ended(scheduledKey);
  const old = entries.filter(
    ({ path, value }) => path !== kept && (findEnded(value)?.endedAtMs ?? Infinity) < oldestMs,
  );
  for (let start = 0; start < old.length; start += writesMax) {
    const conditions = old.slice(start, start + writesMax).map(({ path, revision }) => ({ path, revision }));
    await registry.commit({ conditions, writes: conditions.map(({ path }) => ({ type: 'delete', path })) });
  }
}

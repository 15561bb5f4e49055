/**
 * Moves the runs (pieces of work) of a job from the registry into its stream, which has room for many more; see
 * docs/internals/jobs.md. First `markMoved` sets the registry key `moved`, called the marker, which freezes the runs in
 * the registry. The stream's leader then imports them into its `QueueJournal`, which is the in-memory queue together
 * with the stream that persists it.
 */
import type { Registry } from '../../../state/registry/api.ts';
import type { RegistryEntry, RegistryWrite } from '../../../state/registry/api/registry-backend.ts';
import { nameToPath } from '../../../state/registry/api/registry-checks.ts';
import { JobPaths, shardCount, sizesRoot } from '../job-records.ts';
import { toCursor } from '../machine/job-queue.ts';
import { findSchedule, type RecentClaims } from '../machine/run-records.ts';
import type { JobBoard } from '../registry/job-board.ts';
import { listWorkerNodes, type RegistryRuns } from '../registry/registry-runs.ts';
import type { QueueJournal } from './queue-journal.ts';

/**
 * Replaces the schedule in the registry after a move. An operator deletes this placeholder to reset the schedule in the
 * stream.
 */
export const movedSchedule = '{"format":3}';

/**
 * The marker normally has the job's schedule as its value. It gets this value instead when the job's stream was lost
 * and a new one replaces it. The last fencing token and the progress of the schedule are then unknown.
 */
export const renewedMarker = 'renewed';

const runsPerStep = 1000;

/** True if the job may have a worker that shares only the registry with this cluster, and so cannot reach a stream. */
export async function mayHaveForeignWorker(
  job: string,
  registry: Registry,
  members: readonly string[],
): Promise<boolean> {
  const paths = new JobPaths(job);
  const nodes = await listWorkerNodes(paths, registry);
  if (nodes.length > 0) return nodes.some((node) => !members.includes(node));
  // No worker is registered. If there is a schedule or an ended run, the job has had one. That worker may only be
  // restarting, and its cluster is unknown.
  for (const path of [paths.schedule, ...Array.from({ length: shardCount }, (_none, shard) => paths.shard(shard))]) {
    if ((await registry.list(path)).entries.length > 0) return true;
  }
  return false;
}

/** Sets the marker `moved`, after which no run changes in the registry. Returns false if the move has to wait. */
export async function markMoved(job: string, registry: Registry, members: readonly string[]): Promise<boolean> {
  const paths = new JobPaths(job);
  if (await hasMovedMarker(paths, registry)) return true;
  if (await mayHaveForeignWorker(job, registry, members)) return false;
  const { value: storedSchedule = '', revision = 0 } = (await registry.get(paths.schedule)) ?? {};
  const unneeded = [paths.full, paths.fullOfDelayed, nameToPath(sizesRoot, job)];
  // The stored schedule is copied into the value of the marker, from which `importEnded` reads it.
  const writes: RegistryWrite[] = [
    { type: 'put', path: paths.moved, value: storedSchedule },
    { type: 'put', path: paths.schedule, value: movedSchedule },
    ...unneeded.map((path) => ({ type: 'delete', path }) as const),
  ];
  // Revision 0 means that the key does not exist.
  const conditions = [
    { path: paths.moved, revision: 0 },
    { path: paths.schedule, revision },
  ];
  return (await registry.commit({ conditions, writes })).committed;
}

/** True if the runs of a job are in its stream. */
export async function hasMovedMarker(paths: JobPaths, registry: Registry): Promise<boolean> {
  return (await registry.get(paths.moved)) !== undefined;
}

/**
 * Copies the ended runs and the schedule into the stream. No run changes in the stream until this has finished, so it
 * can start over after a failure.
 */
export async function importEnded(
  journal: QueueJournal,
  registryRuns: RegistryRuns,
  marker: RegistryEntry,
  { claims, nowMs }: { readonly claims: RecentClaims; readonly nowMs: number },
): Promise<void> {
  const { memory: machine } = journal;
  // Whether any runs were copied, which `deleteLeftovers` then has to delete from the registry.
  let hasLeftovers = false;
  for (let shard = 0; shard < shardCount; shard += 1) {
    const runs = await registryRuns.readShard(shard);
    for (const run of runs) machine.importRun(run);
    hasLeftovers ||= runs.length > 0;
    await journal.stored();
  }
  // The version of a claimed run is its fencing token, so new versions must exceed all earlier tokens. Tokens from the
  // registry are revisions below that of the marker. If the previous stream was lost, its last token is unknown. It has
  // issued fewer than one token per microsecond, so the current time in microseconds is higher.
  const version = Math.max(
    machine.state.version,
    marker.value === renewedMarker ? Math.floor(nowMs) * 1000 : marker.revision,
  );
  // If the schedule was lost with the previous stream, continue it from now. The empty `plan` matches no cron
  // expression, so the schedule counts as changed.
  const schedule =
    machine.state.schedule ??
    (marker.value === renewedMarker ? { plan: '', untilMs: nowMs } : findSchedule(marker.value));
  machine.update({ version, schedule, claims, hasLeftovers, imported: marker.revision });
  await journal.stored();
}

/** Moves the open runs from the registry into the stream. */
export async function importOpen(journal: QueueJournal, registryRuns: RegistryRuns, board: JobBoard): Promise<void> {
  for (let after = ''; ;) {
    const runs = board.queue.list({ after, count: runsPerStep });
    const last = runs.at(-1);
    if (last === undefined) return;
    for (const run of runs) journal.memory.importRun(run);
    await journal.storedAndStillLeader();
    await registryRuns.delete(runs);
    after = toCursor(last);
  }
}

/** Deletes from the registry the ended runs that `importEnded` has copied. */
export async function deleteLeftovers(journal: QueueJournal, registryRuns: RegistryRuns): Promise<void> {
  for (let shard = 0; shard < shardCount; shard += 1) await registryRuns.delete(await registryRuns.readShard(shard));
  journal.memory.update({ hasLeftovers: false });
}

/**
 * Decides what a `JobWorker` writes to the registry next. No node coordinates a job whose runs (pieces of work) are in
 * the registry: each worker derives its next commit from its board, a local mirror of the job's keys. In order of
 * precedence, a worker:
 * 1. registers itself,
 * 2. starts a scheduled run,
 * 3. sets or clears the `full` markers, which are keys whose existence rejects new runs,
 * 4. makes delayed runs that are due wait for a worker,
 * 5. claims waiting runs for itself. All workers compute the same assignment of runs to workers, and each claims its
 *    share.
 *
 * Once the marker `moved` exists, the runs are in a stream, and only the first step remains.
 */
import { dueNowMs } from '../../../base/time/cautious-time.ts';
import { jobWorkerPrefixFor040 } from '../../../host/upgrade-from-0.4.ts';
import type {
  RegistryCommit,
  RegistryCondition,
  RegistryEntry,
  RegistryWrite,
} from '../../../state/registry/api/registry-backend.ts';
import type { JobContext } from '../job-context.ts';
import { headToRun, keyToName, putRecord } from '../job-records.ts';
import type { ScheduleStep } from '../job-schedule.ts';
import {
  addClaims,
  assignRuns,
  chooseClaims,
  findAllowance,
  needsIsolation,
  toClaimed,
  toWaiting,
} from '../machine/job-rules.ts';
import { findSchedule, readRecentClaims, scheduledKey } from '../machine/run-records.ts';
import { type JobBoard, runsPerCommit } from './job-board.ts';
import { boardSizeMax, delayedSizeMax } from './registry-runs.ts';

/** A commit that a worker has to make. */
export interface JobCommit extends RegistryCommit {
  /**
   * Set if the commit claims a run that needs isolation: it may have crashed its earlier workers, so no other run may
   * start on this node meanwhile.
   */
  readonly needsIsolation?: true;
}

/** The next commit that this worker has to make, if any. Every commit has conditions, so a stale board does no harm. */
export function findCommit(job: JobContext, board: JobBoard, session: string): JobCommit | undefined {
  const { paths, workerName, concurrency } = job;
  const registration = board.nodes.get(workerName);
  // A worker registers with its concurrency. Once the runs have moved to a stream, it takes none from the registry, so
  // it registers a concurrency of 0.
  const value = `${jobWorkerPrefixFor040}${board.moved === undefined ? concurrency : 0}`;
  if (registration?.session !== session || registration.value !== value) {
    const path = paths.node(workerName);
    return { conditions: [unchanged(path, registration)], writes: [{ type: 'put', path, value, session }] };
  }
  if (board.moved !== undefined) return undefined;
  const commit =
    findScheduleCommit(job, board) ??
    findFullMarkerCommit(paths.full, board.full, measureUsedFraction(board)) ??
    findFullMarkerCommit(paths.fullOfDelayed, board.fullOfDelayed, board.delayedSize / delayedSizeMax) ??
    findDueCommit(job, board) ??
    findClaimCommit(job, board, { ...registration, session });
  return commit && { ...commit, conditions: [...(commit.conditions ?? []), unchanged(paths.moved, undefined)] };
}

/** The wall-clock time at which a commit may become due even if the board does not change. */
export function findNextMs(job: JobContext, board: JobBoard): number {
  if (board.moved !== undefined) return Infinity;
  const { nextMs } = findAllowance(readRecentClaims(board.rate?.value), job.settings, job.clock.wallMs());
  return Math.min(stepSchedule(job, board).nextMs, board.queue.firstDueAtMs, nextMs);
}

function stepSchedule({ settings, clock }: JobContext, { schedule, queue, paused }: JobBoard): ScheduleStep {
  if (paused !== undefined) return { nextMs: Infinity };
  const stored = schedule && findSchedule(schedule.value);
  // Do nothing if the job has no schedule, or if the stored one has an unknown format.
  if (settings.schedule === undefined || (schedule !== undefined && stored === undefined)) return { nextMs: Infinity };
  return settings.schedule.step(stored, queue, settings.lateMsMax, clock);
}

function findScheduleCommit(job: JobContext, board: JobBoard): RegistryCommit | undefined {
  const { record, run } = stepSchedule(job, board);
  if (record === undefined) return undefined;
  const writes = [putRecord(job.paths.schedule, record), ...(run ? [putRecord(job.paths.run(scheduledKey), run)] : [])];
  return { conditions: [unchanged(job.paths.schedule, board.schedule)], writes };
}

/** The used fraction of the limit above which the job accepts no run at all. */
function measureUsedFraction({ queue, delayedSize }: JobBoard): number {
  const undelayed = (queue.open.size - delayedSize) / boardSizeMax;
  // A `RetryLaterError` turns a stored run into a delayed one, however many there are, so the total is limited too.
  return Math.max(undelayed, queue.open.size / (boardSizeMax + delayedSizeMax));
}

/** Sets a `full` marker when the used fraction of its limit exceeds 1, and clears it below 0.9. */
function findFullMarkerCommit(
  path: string,
  marker: RegistryEntry | undefined,
  usedFraction: number,
): RegistryCommit | undefined {
  const conditions = [unchanged(path, marker)];
  if (marker === undefined && usedFraction > 1) return { conditions, writes: [{ type: 'put', path, value: '' }] };
  if (marker !== undefined && usedFraction < 0.9) return { conditions, writes: [{ type: 'delete', path }] };
  return undefined;
}

/**
 * Turns delayed runs that are due into waiting runs. If workers claimed delayed runs directly, their clocks could
 * disagree on which runs are due, and they would compute different assignments.
 */
function findDueCommit({ paths, clock }: JobContext, board: JobBoard): RegistryCommit | undefined {
  const due = board.queue.findDue(dueNowMs(clock), runsPerCommit);
  if (due.length === 0) return undefined;
  return {
    conditions: due.map(({ key, version }) => ({ path: paths.run(key), revision: version })),
    writes: due.map((run) => putRecord(paths.run(run.key), headToRun(toWaiting(run)))),
  };
}

function findClaimCommit(
  job: JobContext,
  board: JobBoard,
  registration: Required<RegistryEntry>,
): JobCommit | undefined {
  const { paths, nodeName: node, workerName: worker, isolation: probation, settings, clock } = job;
  const { takeoversMax } = settings;
  const isolatedWorkers = job.store.isolations.findWorkers(board.queue, takeoversMax, clock.now());
  // While this node tries a run of any job in isolation, claim nothing. That run may crash the process, and new runs
  // would die with it.
  if (probation.job !== undefined || board.paused !== undefined) return undefined;
  const recent = readRecentClaims(board.rate?.value);
  const { count: allowedClaims } = findAllowance(recent, settings, clock.wallMs());
  const concurrencies = Array.from(board.nodes, ([name, { value }]) => [name, Number(value) || 0] as const).filter(
    ([name]) => name === worker || !isolatedWorkers.has(name),
  );
  // The key for rendezvous hashing, which must be the same on all workers. It uses the id of the run.
  const toHashKey = (key: string): string => {
    const scheduled = key === scheduledKey ? board.queue.get(key) : undefined;
    return paths.live + (scheduled === undefined ? keyToName(key) : headToRun(scheduled).id);
  };
  const assigned =
    assignRuns(board.queue, concurrencies, toHashKey, {
      countMax: allowedClaims,
      takeoversMax,
      isolatedWorkers,
    }).get(worker) ?? [];
  const runs = chooseClaims(assigned, settings, runsPerCommit);
  if (runs.length === 0) return undefined;
  // A claim that arrives after this worker has withdrawn must fail.
  const conditions = [unchanged(registration.path, registration)];
  const writes: RegistryWrite[] = [];
  for (const run of runs) {
    conditions.push({ path: paths.run(run.key), revision: run.version });
    writes.push(putRecord(paths.run(run.key), headToRun(toClaimed(run, { node, worker, atMs: clock.wallMs() }))));
    writes.push({ type: 'put', path: paths.claim(run.key), value: worker, session: registration.session });
  }
  if (settings.rateLimit !== undefined) {
    conditions.push(unchanged(paths.rate, board.rate));
    writes.push(putRecord(paths.rate, { claims: addClaims(recent, settings, runs.length, clock.wallMs()) }));
  }
  return { conditions, writes, ...(runs.some((run) => needsIsolation(run, settings)) && { needsIsolation: true }) };
}

/** The condition that a key still has the revision of `entry`, or still does not exist (revision 0). */
function unchanged(path: string, entry: RegistryEntry | undefined): RegistryCondition {
  return { path, revision: entry?.revision ?? 0 };
}

import { dueNowMs, isFarAhead } from '../../core/time/cautious-time.js';
import type {
  RegistryCommit,
  RegistryCondition,
  RegistryEntry,
  RegistryWrite,
} from '../../state/registry/api/registry-backend.js';
import type { JobBoard, ListedRun } from './job-board.js';
import type { JobContext } from './job-context.js';
import { countLosses, createRun, findSchedule, putRecord, scheduledKey } from './job-records.js';
import { timeToDate } from './job-schedule.js';
import { aloneMs } from './probation.js';

/** Above this size of the open runs that are not delayed, `start` is refused. Each node must be able to list them. */
export const boardSizeMax = 2_000_000;
/** Above this size of the delayed runs, `start` with a delay is refused. They are counted apart, so they leave capacity for the work of now. */
export const delayedSizeMax = 8_000_000;
/** Each claim has two writes, and etcd takes 128 in a commit. */
const claimsMax = 32;

/** A commit that a node owes. */
export interface JobCommit extends RegistryCommit {
  /** It claims a run that is tried alone. */
  readonly isAlone?: true;
}

/** The next commit that this node owes. Each has conditions, so it does no harm if the board is old. */
export function findCommit(job: JobContext, board: JobBoard, session: string): JobCommit | undefined {
  const own = board.nodes.get(job.nodeName);
  const value = String(job.settings.concurrency);
  if (own?.session !== session || own.value !== value) {
    const path = job.paths.node(job.nodeName);
    return { conditions: [unchanged(path, own)], writes: [{ type: 'put', path, value, session }] };
  }
  return (
    findScheduled(job, board) ??
    findFullMark(job.paths.full, board.full, board.size / boardSizeMax) ??
    findFullMark(job.paths.fullOfDelayed, board.fullOfDelayed, board.delayedSize / delayedSizeMax) ??
    findDue(job, board) ??
    findClaims(job, board, own, session)
  );
}

/** When the next run by the schedule is due. `Infinity` while the last one has not ended. */
export function dueAtMs({ settings, clock }: JobContext, board: JobBoard): number {
  const record = board.schedule && findSchedule(board.schedule.value);
  if (settings.schedule === undefined || record === undefined || board.runs.has(scheduledKey)) return Infinity;
  // A schedule never goes back, so one run by a wrong clock would stop it until that time.
  if (isFarAhead(clock)) return Infinity;
  return settings.schedule.dueAtMs(record, clock.wallMs() - settings.lateMsMax);
}

function findScheduled(job: JobContext, board: JobBoard): RegistryCommit | undefined {
  const { paths, settings, clock } = job;
  if (settings.schedule === undefined) return undefined;
  const { plan, definedAtMs } = settings.schedule;
  const conditions = [unchanged(paths.schedule, board.schedule)];
  if (board.schedule === undefined) {
    return { conditions, writes: [putRecord(paths.schedule, { plan, untilMs: definedAtMs })] };
  }
  const atMs = dueAtMs(job, board);
  const untilMs = clock.wallMs();
  if (atMs > untilMs) return undefined;
  const run = createRun(timeToDate(atMs).toISOString());
  return {
    conditions,
    writes: [putRecord(paths.schedule, { plan, untilMs }), putRecord(paths.run(scheduledKey), run)],
  };
}

function findFullMark(path: string, mark: RegistryEntry | undefined, share: number): RegistryCommit | undefined {
  const conditions = [unchanged(path, mark)];
  if (mark === undefined && share > 1) return { conditions, writes: [{ type: 'put', path, value: '' }] };
  if (mark !== undefined && share < 0.9) return { conditions, writes: [{ type: 'delete', path }] };
  return undefined;
}

/** A commit ends a delay, so the assignment depends on no clock, and nodes of earlier releases can take the run too. */
function findDue({ paths, clock }: JobContext, board: JobBoard): RegistryCommit | undefined {
  const due = board.findDue(dueNowMs(clock)).slice(0, claimsMax);
  if (due.length === 0) return undefined;
  return {
    conditions: due.map(({ key, revision }) => ({ path: paths.run(key), revision })),
    writes: due.map(({ key, record }) => putRecord(paths.run(key), { ...record, dueAtMs: undefined })),
  };
}

function findClaims(job: JobContext, board: JobBoard, own: RegistryEntry, session: string): JobCommit | undefined {
  const { paths, nodeName, probation, settings } = job;
  // The runs of all jobs would die with the one that is tried.
  if (probation.job !== undefined) return undefined;
  const isAlone = ({ record }: ListedRun): boolean => aloneMs(countLosses(record), settings.takeoversMax) > 0;
  const assigned = board.assign(nodeName);
  const alone = assigned.find(isAlone);
  const runs = alone === undefined ? assigned : [alone];
  // A claim that arrives after this node has withdrawn must fail.
  const conditions = [unchanged(own.path, own)];
  const writes: RegistryWrite[] = [];
  for (const { key, record, revision } of runs.slice(0, claimsMax)) {
    conditions.push({ path: paths.run(key), revision });
    writes.push(putRecord(paths.run(key), { ...record, attempt: record.attempt + 1 }));
    writes.push({ type: 'put', path: paths.claim(key), value: nodeName, session });
  }
  return writes.length === 0 ? undefined : { conditions, writes, ...(alone && { isAlone: true }) };
}

function unchanged(path: string, entry: RegistryEntry | undefined): RegistryCondition {
  return { path, revision: entry?.revision ?? 0 };
}

import type {
  RegistryCommit,
  RegistryCondition,
  RegistryEntry,
  RegistryWrite,
} from '../../state/registry/api/registry-backend.js';
import type { JobBoard } from './job-board.js';
import type { JobContext } from './job-context.js';
import { createRun, findSchedule, putRecord, scheduledKey } from './job-records.js';
import { timeToDate } from './job-schedule.js';

/** Above this size of all open runs, `start` is refused. Each node must be able to list them. */
const boardSizeMax = 2_000_000;
/** Each claim has two writes, and etcd takes 128 in a commit. */
const claimsMax = 32;

/** The next commit that this node owes. Each has conditions, so it does no harm if the board is old. */
export function findCommit(job: JobContext, board: JobBoard, session: string): RegistryCommit | undefined {
  const own = board.nodes.get(job.nodeName);
  const value = String(job.settings.concurrency);
  if (own?.session !== session || own.value !== value) {
    const path = job.paths.node(job.nodeName);
    return { conditions: [unchanged(path, own)], writes: [{ type: 'put', path, value, session }] };
  }
  return findScheduled(job, board) ?? findFullMark(job, board) ?? findClaims(job, board, own, session);
}

/** When the next run by the schedule is due. `Infinity` while the last one has not ended. */
export function dueAtMs({ settings, clock }: JobContext, board: JobBoard): number {
  const record = board.schedule && findSchedule(board.schedule.value);
  if (settings.schedule === undefined || record === undefined || board.runs.has(scheduledKey)) return Infinity;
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

function findFullMark({ paths: { full: path } }: JobContext, { full, size }: JobBoard): RegistryCommit | undefined {
  const conditions = [unchanged(path, full)];
  if (full === undefined && size > boardSizeMax) return { conditions, writes: [{ type: 'put', path, value: '' }] };
  if (full !== undefined && size < boardSizeMax * 0.9) return { conditions, writes: [{ type: 'delete', path }] };
  return undefined;
}

function findClaims(job: JobContext, board: JobBoard, own: RegistryEntry, session: string): RegistryCommit | undefined {
  const { paths, nodeName } = job;
  // A claim that arrives after this node has withdrawn must fail.
  const conditions = [unchanged(own.path, own)];
  const writes: RegistryWrite[] = [];
  for (const { key, record, revision } of board.assign(nodeName).slice(0, claimsMax)) {
    conditions.push({ path: paths.run(key), revision });
    writes.push(putRecord(paths.run(key), { ...record, attempt: record.attempt + 1 }));
    writes.push({ type: 'put', path: paths.claim(key), value: nodeName, session });
  }
  return writes.length === 0 ? undefined : { conditions, writes };
}

function unchanged(path: string, entry: RegistryEntry | undefined): RegistryCondition {
  return { path, revision: entry?.revision ?? 0 };
}

/**
 * The stored JSON records of a job: its runs (pieces of work), its schedule and its rate limit. A claim gives a run to
 * one worker for one attempt.
 */
import { toErrorRecord } from '../../../base/error-record.ts';
import { codeToResultError, type ResultError } from '../api/machine/discarded-result.ts';

const format = 1;
/** The format of a run with a start delay. */
const delayedFormat = 2;
/** The key of every scheduled run, so that they never overlap. No escaped id collides with it. */
export const scheduledKey = '%scheduled';

/**
 * The record of an *open* run, one that has not ended. Fields that this release does not know are preserved through all
 * attempts, and through `retry`.
 */
export interface RunRecord {
  readonly id: string;
  readonly input?: unknown;
  /** The exact input as MessagePack in Base64, if JSON would change it. Not validated when the record is parsed. */
  readonly packed?: unknown;
  /** The context of the `start` call, as a map of strings. Not validated when the record is parsed. */
  readonly headers?: unknown;
  readonly attempt: number;
  /** Attempts whose handler threw. */
  readonly failures: number;
  /** Attempts that a node gave back, because it stopped or its schema rejected the input. */
  readonly handovers: number;
  /**
   * The end of a delay. No node claims the run while this is set, and the first node whose clock reaches it removes it.
   */
  readonly dueAtMs?: number | undefined;
  /**
   * The message with which a schema rejected the input in the last attempt. Not validated when the record is parsed.
   */
  readonly refusal?: unknown;
  readonly priority?: number | undefined;
  /** The last value of `run.progress`, as JSON. */
  readonly progress?: unknown;
  /** The exact progress, if JSON would change it; see `progressToFields`. Not validated when the record is parsed. */
  readonly packedProgress?: unknown;
  /** Orders the runs that were started in the same registry commit. Not validated when the record is parsed. */
  readonly index?: unknown;
  /** When the run was stored. Releases up to 0.3.0 stored no such time. */
  readonly createdAtMs?: number | undefined;
  /** When the latest attempt was claimed. */
  readonly startedAtMs?: number | undefined;
  /** The `ErrorRecord` of the latest attempt that threw or timed out. Not validated when the record is parsed. */
  readonly lastError?: unknown;
  /** A `RunLease`, which `findLease` validates. */
  readonly lease?: unknown;
}

/**
 * Lets a worker in another process continue its attempt after the node that claimed the run has stopped. The run has no
 * claim then. Its `dueAtMs` is the end of the lease, so workers leave it alone until then, and repeat it later.
 */
export interface RunLease {
  /** Identifies the worker and its attempt. */
  readonly holder: string;
  /** The time that the worker has for each renewal. */
  readonly leaseMs: number;
  /** The options with which the worker has defined the job. */
  readonly options: object;
  /** The node that claimed the run. */
  readonly node: string;
  /** When the attempt began. */
  readonly sinceMs: number;
  /** The run's `handovers` during the claim. */
  readonly handovers: number;
}

/** Added to each stored lease, for clocks that differ and for a renewal that has to wait for a new leader. */
const leaseMarginMs = 5000;

/** Returns the record with a lease that begins or is renewed now. */
export function withLease(record: RunRecord, lease: RunLease, nowMs: number): RunRecord {
  const dueAtMs = Math.ceil(nowMs + lease.leaseMs + leaseMarginMs);
  return { ...record, dueAtMs, lease: { ...lease, untilMs: dueAtMs } };
}

/**
 * Returns the lease of a run, unless it has ended. The field outlasts the lease, because the end of a delay only
 * removes `dueAtMs`. It therefore counts only while it names the same time.
 */
export function findLease({ lease, dueAtMs }: RunRecord): RunLease | undefined {
  if (lease === undefined || dueAtMs === undefined) return undefined;
  const { untilMs, holder, leaseMs, options, node, sinceMs, handovers }: Fields = Object(lease);
  if (untilMs !== dueAtMs || typeof holder !== 'string' || typeof node !== 'string') return undefined;
  if (typeof leaseMs !== 'number' || typeof sinceMs !== 'number' || typeof handovers !== 'number') return undefined;
  return { holder, leaseMs, options: Object(options), node, sinceMs, handovers };
}

/** The record of a run that has ended. */
export interface EndedRecord {
  readonly id: string;
  readonly state: 'done' | 'failed';
  readonly attempt: number;
  readonly result?: unknown;
  /** Why a run that is done has no `result`, although its handler returned one. */
  readonly resultError?: ResultError | undefined;
  readonly error?: string;
  readonly isCancelled?: true;
  readonly node: string;
  readonly endedAtMs: number;
  /** Only a run that is done has this time and `startedAtMs`. A failed one has both in `run`. */
  readonly createdAtMs?: number | undefined;
  readonly startedAtMs?: number | undefined;
  /** The exact result as MessagePack in Base64, if JSON would change it. Not validated when the record is parsed. */
  readonly packed?: unknown;
  /**
   * The run's last record before it ended, from which `retry` starts again. Only failed runs have it, and not those
   * that an earlier release has stored.
   */
  readonly run?: RunRecord | undefined;
}

/**
 * The progress of a schedule: all its times up to `untilMs` are handled. `plan` is the cron expression with its time
 * zone.
 */
export interface ScheduleRecord {
  readonly plan: string;
  readonly untilMs: number;
  /** Another plan that a worker has defined, but that has not started a run yet. Its times count from `sinceMs`. */
  readonly changed?: { readonly plan: string; readonly sinceMs: number };
}

/** The claims that count towards the rate limit, in groups, oldest first. */
export type RecentClaims = readonly (readonly [atMs: number, count: number])[];

/** A compare-and-set operation on one run. */
export interface RunChange {
  readonly key: string;
  /** The state that the run must have, at `version`. `unknown`, with version 0, means that the run must not exist. */
  readonly expected: 'unknown' | 'unclaimed' | 'claimed' | 'ended';
  readonly version: number;
  readonly record: RunRecord | EndedRecord;
  /** True for a progress update, the only change that does not end the claim. */
  readonly keepsClaim?: boolean;
}

export function isEndedRecord(record: RunRecord | EndedRecord): record is EndedRecord {
  return !('failures' in record);
}

/** Creates the record of a run before its first attempt. */
export function createRun(id: string, input?: unknown): RunRecord {
  return { id, input, attempt: 0, failures: 0, handovers: 0 };
}

/**
 * True for a run that waits for the start time that `start`, `retry` or its first handler gave it. The backoff between
 * two attempts does not count.
 */
export function isDelayed({ dueAtMs, attempt }: RunRecord): boolean {
  return dueAtMs !== undefined && attempt === 0;
}

/** How often a run has lost its node. A running attempt counts as a loss too. */
export function countLosses({ attempt, failures, handovers }: RunRecord): number {
  return attempt - failures - handovers;
}

/** Serializes a record. The registry and the stream use the same format. */
export function recordToText(record: RunRecord | ScheduleRecord | EndedRecord | { claims: RecentClaims }): string {
  const version = 'failures' in record && isDelayed(record) ? delayedFormat : format;
  // The format is inserted into the string, which is faster than adding it to a copy of the record.
  return `{"format":${version},${JSON.stringify(record).slice(1)}`;
}

/** Parses the recent claims. Returns an empty list for an unknown format. */
export function readRecentClaims(text = '{}'): RecentClaims {
  const { claims } = readFields(text);
  const groups: readonly unknown[] = Array.isArray(claims) ? claims : [];
  return groups.filter((group) => Array.isArray(group)).map((group) => [Number(group[0]), Number(group[1])]);
}

/** Parses an open run. Returns `undefined` for an unknown format. */
export function findRun(text: string): RunRecord | undefined {
  return toRun(readFields(text, [format, delayedFormat]));
}

function toRun(value: unknown): RunRecord | undefined {
  const {
    format: _format,
    id,
    attempt,
    failures,
    handovers,
    dueAtMs,
    priority,
    ...otherFields
  }: Fields = Object(value);
  if (typeof id !== 'string' || typeof attempt !== 'number') return undefined;
  if (typeof failures !== 'number' || typeof handovers !== 'number') return undefined;
  if (dueAtMs !== undefined && typeof dueAtMs !== 'number') return undefined;
  return { id, ...otherFields, attempt, failures, handovers, dueAtMs, priority: findNumber(priority) };
}

/** Parses a schedule. Returns `undefined` for an unknown format. */
export function findSchedule(text: string): ScheduleRecord | undefined {
  const { plan, untilMs, changed } = readFields(text);
  if (typeof plan !== 'string' || typeof untilMs !== 'number') return undefined;
  const { plan: changedPlan, sinceMs }: Fields = Object(changed);
  if (typeof changedPlan !== 'string' || typeof sinceMs !== 'number') return { plan, untilMs };
  return { plan, untilMs, changed: { plan: changedPlan, sinceMs } };
}

/** Parses an ended run. Returns `undefined` for an unknown format. */
export function findEnded(text: string): EndedRecord | undefined {
  const fields = readFields(text);
  const { id, state, attempt, node, result, packed, error, endedAtMs, isCancelled, run } = fields;
  if (typeof id !== 'string' || typeof attempt !== 'number') return undefined;
  if (typeof node !== 'string' || typeof endedAtMs !== 'number') return undefined;
  if (state === 'done') {
    const { createdAtMs, startedAtMs, resultError } = fields;
    return {
      id,
      state,
      attempt,
      node,
      createdAtMs: findNumber(createdAtMs),
      startedAtMs: findNumber(startedAtMs),
      endedAtMs,
      result,
      packed,
      resultError: resultError === undefined ? undefined : codeToResultError(resultError),
    };
  }
  if (state !== 'failed' || typeof error !== 'string') return undefined;
  const failed = { id, state, attempt, node, endedAtMs, error } as const;
  if (isCancelled === true) return { ...failed, isCancelled, run: toRun(run) };
  return { ...failed, run: toFailedRun(run, error) };
}

/** 0.3.0 stored a failed run with the `lastError` of an earlier attempt, which is dropped here. */
function toFailedRun(value: unknown, error: string): RunRecord | undefined {
  const run = toRun(value);
  if (run?.lastError === undefined || toErrorRecord(run.lastError).message === error) return run;
  return { ...run, lastError: undefined };
}

/** The times of a record, without those that it lacks. */
export function readTimes({
  createdAtMs,
  startedAtMs,
}: {
  readonly createdAtMs?: unknown;
  readonly startedAtMs?: unknown;
}): { readonly createdAtMs?: number; readonly startedAtMs?: number } {
  return {
    ...(typeof createdAtMs === 'number' && { createdAtMs }),
    ...(typeof startedAtMs === 'number' && { startedAtMs }),
  };
}

function findNumber(value: unknown): number | undefined {
  return typeof value === 'number' ? value : undefined;
}

type Fields = Readonly<Record<string, unknown>>;

function readFields(text: string, knownFormats: readonly unknown[] = [format]): Fields {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === 'object' && value !== null && 'format' in value && knownFormats.includes(value.format)
      ? value
      : {};
  } catch {
    // Invalid JSON is treated as an unknown format, which the caller reports with its key.
    return {};
  }
}

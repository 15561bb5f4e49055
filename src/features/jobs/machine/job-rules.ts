/**
 * The scheduling rules of jobs: which run begins where and when, and which ended runs are deleted. Each worker applies
 * them to the runs in the registry, and a leader applies them to the runs in its stream.
 *
 * A run is one piece of work, and a claim gives it to a worker for one attempt. A loss is an attempt whose worker has
 * died. A run with repeated losses may be the cause, so it is attempted in isolation: its worker starts no other run
 * meanwhile.
 */
import { findRendezvous } from '../../../base/rendezvous.ts';
import type { Claim, JobQueue, RunHead } from './job-queue.ts';
import { isolationMs } from './probation.ts';
import { type RecentClaims, scheduledKey } from './run-records.ts';

/** The options of a worker that limit its claims. */
export interface ClaimLimits {
  readonly takeoversMax: number;
  readonly rateLimit?: { readonly runs: number; readonly perMs: number } | undefined;
}

/** Limits on the runs that are assigned in one step. */
interface AssignLimits extends Pick<ClaimLimits, 'takeoversMax'> {
  readonly countMax: number;
  /** The workers that are running an attempt in isolation. */
  readonly isolatedWorkers: ReadonlySet<string>;
}

/** Limits on the ended runs that are retained. */
export interface Retention {
  /** Runs that have ended before this time are deleted. */
  readonly sinceMs: number;
  readonly countMax: number;
  readonly sizeMax: number;
}

/**
 * The rate limit counts recent claims in groups. A group is a pair `[atMs, count]` for the claims in one short
 * interval. This is the number of groups in one period of the limit. More groups would let a job get closer to its
 * allowed rate, but need more space.
 */
const groupsPerPeriod = 20;

/**
 * Assigns each of the first waiting runs to the worker with the most unused concurrency. Ties are broken by rendezvous
 * hashing of `toHashKey(run.key)`.
 */
export function assignRuns(
  queue: JobQueue,
  concurrencies: Iterable<readonly [string, number]>,
  toHashKey: (key: string) => string,
  limits: AssignLimits,
): ReadonlyMap<string, readonly RunHead[]> {
  const assigned = new Map<string, RunHead[]>();
  if (queue.count().waiting === 0) return assigned;
  const freeCapacity = new Map(concurrencies);
  const isolationsMax = countAllowedIsolations(freeCapacity, limits);
  const useCapacity = (worker = ''): unknown => freeCapacity.set(worker, (freeCapacity.get(worker) ?? 0) - 1);
  for (const { claim } of queue.claimed.values()) useCapacity(claim?.worker);
  const freeSlots = [...freeCapacity.values()].reduce((sum, count) => sum + Math.max(0, count), 0);
  let leastBusy: string[] = [];
  for (const run of findNext(queue, Math.min(freeSlots, limits.countMax), isolationsMax, limits)) {
    if (leastBusy.length === 0) {
      const freeMax = Math.max(...freeCapacity.values());
      leastBusy = [...freeCapacity.keys()].filter((worker) => freeCapacity.get(worker) === freeMax);
    }
    const [chosen = ''] = leastBusy.splice(leastBusy.length > 1 ? findRendezvous(toHashKey(run.key), leastBusy) : 0, 1);
    useCapacity(chosen);
    if (assigned.get(chosen)?.push(run) === undefined) assigned.set(chosen, [run]);
  }
  return assigned;
}

/**
 * How many more isolated attempts may begin. A worker in isolation starts no other run, so at most half of the workers,
 * rounded up, are in isolation.
 */
function countAllowedIsolations(
  concurrencies: ReadonlyMap<string, number>,
  { isolatedWorkers: trying }: AssignLimits,
): number {
  const others = [...concurrencies].filter(([worker, count]) => count > 0 && !trying.has(worker));
  return Math.ceil((others.length + trying.size) / 2) - trying.size;
}

/** The first `count` waiting runs, of which at most `isolationsMax` need isolation. */
function findNext(queue: JobQueue, count: number, isolationsMax: number, claimLimits: ClaimLimits): readonly RunHead[] {
  let isolationsLeft = isolationsMax;
  const next = queue.findReady(count).filter((run) => !needsIsolation(run, claimLimits) || (isolationsLeft -= 1) >= 0);
  return next.slice(0, count);
}

/** True for a run that is suspected of killing its process, and must be attempted in isolation. */
export function needsIsolation({ losses }: RunHead, { takeoversMax }: ClaimLimits): boolean {
  return isolationMs(losses, takeoversMax) > 0;
}

/** Chooses which of its assigned runs a worker claims in one step. A run that needs isolation is claimed alone. */
export function chooseClaims(
  assigned: readonly RunHead[],
  claimLimits: ClaimLimits,
  countMax: number,
): readonly RunHead[] {
  const isolated = assigned.find((run) => needsIsolation(run, claimLimits));
  return (isolated === undefined ? assigned : [isolated]).slice(0, countMax);
}

/** Claims a run. The attempt counts as a loss until its worker reports an outcome. */
export function toClaimed(run: RunHead, claim: Claim, version = run.version): RunHead {
  return { ...run, state: 'running', version, attempt: run.attempt + 1, losses: run.losses + 1, claim };
}

/** Makes a run wait for a worker, because it is due or has lost its worker. */
export function toWaiting(run: RunHead, version = run.version): RunHead {
  return { ...run, state: 'waiting', version, atMs: undefined, claim: undefined };
}

/** How many attempts the rate limit allows now. If none, `nextMs` is the time at which that may change. */
export function findAllowance(
  recent: RecentClaims,
  { rateLimit }: ClaimLimits,
  nowMs: number,
): { readonly count: number; readonly nextMs: number } {
  if (rateLimit === undefined) return { count: Infinity, nextMs: Infinity };
  const groups = withinPeriod(recent, rateLimit.perMs, nowMs);
  const count = groups.reduce((remaining, [, claims]) => remaining - claims, rateLimit.runs);
  if (count > 0) return { count, nextMs: Infinity };
  return { count: 0, nextMs: Math.min(...groups.map(([atMs]) => atMs)) + rateLimit.perMs };
}

/**
 * Records claims for the rate limit. They are added to the newest group, or begin a new one. A group carries the time
 * of its last claim, so its earlier claims count slightly longer than necessary. That errs on the safe side: the limit
 * is never exceeded in any sliding window.
 */
export function addClaims(
  recent: RecentClaims,
  { rateLimit }: ClaimLimits,
  count: number,
  nowMs: number,
): RecentClaims {
  if (rateLimit === undefined || count === 0) return recent;
  const groups = withinPeriod(recent, rateLimit.perMs, nowMs);
  const groupMs = rateLimit.perMs / groupsPerPeriod;
  const [lastMs, lastCount] = groups.at(-1) ?? [-Infinity, 0];
  if (Math.floor(lastMs / groupMs) < Math.floor(nowMs / groupMs)) return [...groups, [nowMs, count]];
  return [...groups.slice(0, -1), [Math.max(lastMs, nowMs), lastCount + count]];
}

/**
 * The groups of the current period. Groups far in the future are dropped, so that a wrong clock cannot stall the job.
 */
function withinPeriod(recent: RecentClaims, perMs: number, nowMs: number): RecentClaims {
  return recent.filter(([atMs]) => atMs > nowMs - perMs && atMs < nowMs + Math.max(perMs, 60_000));
}

/** Whether a scheduled run may start. Scheduled runs never overlap. */
export function maySchedule(queue: JobQueue): boolean {
  return queue.get(scheduledKey) === undefined;
}

/**
 * Removes the oldest ended runs from a queue, and returns them. `isEarly` is true if a count or size limit has removed
 * one before it expired.
 */
export function expireRuns(
  queue: JobQueue,
  { sinceMs, countMax, sizeMax }: Retention,
  removedMax = Infinity,
): { readonly runs: readonly RunHead[]; readonly isEarly: boolean } {
  const runs: RunHead[] = [];
  let isEarly = false;
  for (let run = queue.oldestEnded; run !== undefined && runs.length < removedMax; run = queue.oldestEnded) {
    const isUnexpired = (run.atMs ?? 0) >= sinceMs;
    if (isUnexpired && queue.ended.count <= countMax && queue.ended.size <= sizeMax) break;
    isEarly ||= isUnexpired;
    queue.delete(run.key);
    runs.push(run);
  }
  return { runs, isEarly };
}

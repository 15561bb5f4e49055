/** Which run begins where and when, and which one is forgotten. The workers apply these rules to the registry, and a leader applies them to a stream. */
import { findRendezvous } from '../../../base/rendezvous.js';
import type { Claim, JobQueue, RunHead } from './job-queue.js';
import { aloneMs } from './probation.js';
import { type RecentClaims, scheduledKey } from './run-records.js';

/** The options of a worker that limit its claims. */
export interface ClaimTerms {
  readonly takeoversMax: number;
  readonly rateLimit?: { readonly runs: number; readonly perMs: number } | undefined;
}

/** What limits the runs that are assigned in one step. */
interface AssignLimits extends Pick<ClaimTerms, 'takeoversMax'> {
  readonly countMax: number;
  /** The workers that are trying a run alone. Without it, all may do so at once, as in earlier releases. */
  readonly trying: ReadonlySet<string> | undefined;
}

/** Which ended runs stay. */
export interface Retention {
  readonly sinceMs: number;
  readonly countMax: number;
  readonly sizeMax: number;
}

/** Claims are counted in this many groups for each period of a rate limit. More would waste less of the rate, and take more space. */
const groupsPerPeriod = 20;

/** Gives each of the first waiting runs to the worker with the most free places. Earlier releases compute the same from the same keys. */
export function assignRuns(
  queue: JobQueue,
  concurrencies: Iterable<readonly [string, number]>,
  toHashKey: (key: string) => string,
  limits: AssignLimits,
): ReadonlyMap<string, readonly RunHead[]> {
  const assigned = new Map<string, RunHead[]>();
  if (queue.count().waiting === 0) return assigned;
  const free = new Map(concurrencies);
  const trials = countFreeTrials(free, limits);
  const take = (worker = ''): unknown => free.set(worker, (free.get(worker) ?? 0) - 1);
  for (const { claim } of queue.claimed.values()) take(claim?.worker);
  const places = [...free.values()].reduce((sum, count) => sum + Math.max(0, count), 0);
  let freest: string[] = [];
  for (const run of findNext(queue, Math.min(places, limits.countMax), trials, limits)) {
    if (freest.length === 0) {
      const most = Math.max(...free.values());
      freest = [...free.keys()].filter((worker) => free.get(worker) === most);
    }
    const [chosen = ''] = freest.splice(freest.length > 1 ? findRendezvous(toHashKey(run.key), freest) : 0, 1);
    take(chosen);
    if (assigned.get(chosen)?.push(run) === undefined) assigned.set(chosen, [run]);
  }
  return assigned;
}

/** A worker begins nothing beside a run that it tries alone, so only half of them do that at a time. */
function countFreeTrials(concurrencies: ReadonlyMap<string, number>, { trying }: AssignLimits): number {
  if (trying === undefined) return Infinity;
  const others = [...concurrencies].filter(([worker, count]) => count > 0 && !trying.has(worker));
  return Math.ceil((others.length + trying.size) / 2) - trying.size;
}

/** The first waiting runs, of which at most `trials` are tried alone. */
function findNext(queue: JobQueue, count: number, trials: number, terms: ClaimTerms): readonly RunHead[] {
  let left = trials;
  const next = queue.findReady(count).filter((run) => !isTriedAlone(run, terms) || (left -= 1) >= 0);
  return next.slice(0, count);
}

/** True for a run that may kill its process. */
export function isTriedAlone({ losses }: RunHead, { takeoversMax }: ClaimTerms): boolean {
  return aloneMs(losses, takeoversMax) > 0;
}

/** The assigned runs that a worker claims in one step. */
export function chooseClaims(assigned: readonly RunHead[], terms: ClaimTerms, countMax: number): readonly RunHead[] {
  const alone = assigned.find((run) => isTriedAlone(run, terms));
  return (alone === undefined ? assigned : [alone]).slice(0, countMax);
}

/** The attempt counts as lost until its worker reports an outcome. */
export function toClaimed(run: RunHead, claim: Claim, version = run.version): RunHead {
  return { ...run, state: 'running', version, attempt: run.attempt + 1, losses: run.losses + 1, claim };
}

/** For a run that is due, or has lost its worker. */
export function toWaiting(run: RunHead, version = run.version): RunHead {
  return { ...run, state: 'waiting', version, atMs: undefined, claim: undefined };
}

/** How many attempts the rate limit lets begin now. If none, `nextMs` says when that may change. */
export function findAllowance(
  recent: RecentClaims,
  { rateLimit }: ClaimTerms,
  nowMs: number,
): { readonly count: number; readonly nextMs: number } {
  if (rateLimit === undefined) return { count: Infinity, nextMs: Infinity };
  const groups = withinPeriod(recent, rateLimit.perMs, nowMs);
  const count = groups.reduce((left, [, claims]) => left - claims, rateLimit.runs);
  if (count > 0) return { count, nextMs: Infinity };
  return { count: 0, nextMs: Math.min(...groups.map(([atMs]) => atMs)) + rateLimit.perMs };
}

/** A group has the time of its last claim, so no period of that length has too many, wherever it begins. */
export function addClaims(recent: RecentClaims, { rateLimit }: ClaimTerms, count: number, nowMs: number): RecentClaims {
  if (rateLimit === undefined || count === 0) return recent;
  const groups = withinPeriod(recent, rateLimit.perMs, nowMs);
  const groupMs = rateLimit.perMs / groupsPerPeriod;
  const [lastMs, lastCount] = groups.at(-1) ?? [-Infinity, 0];
  if (Math.floor(lastMs / groupMs) < Math.floor(nowMs / groupMs)) return [...groups, [nowMs, count]];
  return [...groups.slice(0, -1), [Math.max(lastMs, nowMs), lastCount + count]];
}

/** The times of a clock that was far ahead must not stop the job. */
function withinPeriod(recent: RecentClaims, perMs: number, nowMs: number): RecentClaims {
  return recent.filter(([atMs]) => atMs > nowMs - perMs && atMs < nowMs + Math.max(perMs, 60_000));
}

/** Runs by the schedule never overlap. */
export function maySchedule(queue: JobQueue): boolean {
  return queue.get(scheduledKey) === undefined;
}

/** Removes the oldest ended runs from a queue, and returns them. `isEarly`: a limit has taken one before its time. */
export function expireRuns(
  queue: JobQueue,
  { sinceMs, countMax, sizeMax }: Retention,
  stepMax = Infinity,
): { readonly runs: readonly RunHead[]; readonly isEarly: boolean } {
  const runs: RunHead[] = [];
  let isEarly = false;
  for (let run = queue.oldestEnded; run !== undefined && runs.length < stepMax; run = queue.oldestEnded) {
    const isYoung = (run.atMs ?? 0) >= sinceMs;
    if (isYoung && queue.ended.count <= countMax && queue.ended.size <= sizeMax) break;
    isEarly ||= isYoung;
    queue.delete(run.key);
    runs.push(run);
  }
  return { runs, isEarly };
}

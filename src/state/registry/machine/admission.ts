/**
 * Decides which commits the leader of a nearly full registry proposes. Queues of jobs grow without a person's doing,
 * and need writes to shrink again. So new runs are refused first, and the writes that work off a queue are refused
 * last.
 *
 * The decision is the leader's alone and travels in the log entry, so voters need not agree on these rules.
 */
import type { RegistryCommit } from '../api/registry-backend.ts';
import type { KeyStore } from './key-store.ts';
import { stateLimits } from './replicated-state.ts';

/** The percentage of the size limit from which new runs of jobs are refused. */
export const nearlyFullPercent = 80;
/**
 * The percentage from which commits are exempted. It is below 100, because the commits that are proposed but not yet
 * applied may fill the rest.
 */
const exemptFromPercent = 95;
/** The percentage up to which the runs that are already stored may grow, for example by their results. */
const reservePercent = 125;

const jobsPrefix = '/jobs/';
/** The key of an unfinished run. A scheduled run is not matched, because a job has at most one. */
const runPattern = /^\/jobs\/[^/]+\/live\/runs\/(?!%scheduled$)[^/]+$/;

/** `refused`: not proposed. `exempt`: applied even if the registry is full. `ordinary`: applied unless it is full. */
export type Admission = 'refused' | 'exempt' | 'ordinary';

/** False while every commit is `ordinary`. */
export function isNearlyFull(store: KeyStore): boolean {
  return toPercent(store) >= nearlyFullPercent;
}

export function admit(store: KeyStore, commit: RegistryCommit): Admission {
  if (!isNearlyFull(store)) return 'ordinary';
  const { writes } = commit;
  const percent = toPercent(store);
  const grows = store.measureGrowth(commit) > 0;
  const startsRun = writes.some(({ type, path }) => type === 'put' && runPattern.test(path) && !store.get(path));
  // A start whose id is taken fails by its conditions, which tells the caller that the run exists.
  if (grows && startsRun) return store.allows(commit) ? 'refused' : 'ordinary';
  if (percent < exemptFromPercent) return 'ordinary';
  const mayUseReserve = percent < reservePercent && writes.every(({ path }) => path.startsWith(jobsPrefix));
  return !grows || mayUseReserve ? 'exempt' : 'ordinary';
}

function toPercent({ bytes }: KeyStore): number {
  return (100 * bytes) / stateLimits.bytesMax;
}

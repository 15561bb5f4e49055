import { ClusterError } from '../../base/errors.ts';
import type { JobSummary } from './api.ts';

/**
 * Throws if a summary has an `error` instead of the counts of its runs, because a program would take that job for
 * empty. The code is not `unavailable`, since callers would retry that and lose the reason.
 */
export function checkCounted(jobs: readonly JobSummary[]): void {
  for (const { name, error } of jobs) {
    if (error === undefined) continue;
    throw new ClusterError('deadline-exceeded', `the runs of job ${name} cannot be counted now: ${error}`);
  }
}

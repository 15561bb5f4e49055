import { ClusterError } from '../../core/errors.js';
import type { JobSummary } from './api.js';

/** Throws `unavailable` if a job lacks its counts, because a program would take it for empty. */
export function checkCounted(jobs: readonly JobSummary[]): void {
  for (const { name, error } of jobs) {
    if (error !== undefined)
      throw new ClusterError('unavailable', `the runs of job ${name} cannot be counted now: ${error}`);
  }
}

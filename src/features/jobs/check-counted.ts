import { ClusterError } from '../../base/errors.js';
import type { JobSummary } from './api.js';

/** Throws if a job lacks its counts, because a program would take it for empty. Callers would retry `unavailable`, and lose the reason. */
export function checkCounted(jobs: readonly JobSummary[]): void {
  for (const { name, error } of jobs) {
    if (error === undefined) continue;
    throw new ClusterError('deadline-exceeded', `the runs of job ${name} cannot be counted now: ${error}`);
  }
}

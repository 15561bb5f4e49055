import type { WarningLog } from '../../base/warning-log.ts';
import type { ActiveJobRun, ProxyRun } from './api.ts';
import type { JobContract } from './define-job.ts';
import type { JobPaths } from './job-records.ts';
import type { JobSettings } from './job-settings.ts';
import type { RunIsolation } from './machine/probation.ts';
import type { JobStore } from './job-store.ts';
import type { JobsDeps } from './job-deps.ts';

/**
 * The state and dependencies that the worker of a job shares with its attempts. The worker is the object that runs one
 * job on this node, and an attempt is one call of its handler. A proxy is a worker that passes its attempts to another
 * process.
 */
export interface JobContext extends JobsDeps, JobContract {
  /** Shared by all jobs of the node. It stops new runs while a run that may have crashed its workers is tried alone. */
  readonly isolation: RunIsolation;
  /** Logs the warning that the outcome of an attempt was dropped. */
  readonly warnings: WarningLog;
  readonly countAttempt: (outcome: 'done' | 'failed' | 'retried' | 'aborted') => void;
  readonly paths: JobPaths;
  readonly settings: JobSettings;
  readonly store: JobStore;
  /** The name of the node. A proxy appends ` #` and a number. */
  readonly workerName: string;
  /** The current concurrency. It starts as `settings.concurrency`, and only a proxy changes it. */
  concurrency: number;
  /** Executes one attempt. Only a proxy uses `controls`, to give the run back or to report that its process is gone. */
  readonly handler: (run: ActiveJobRun, controls: Omit<ProxyRun, keyof ActiveJobRun>) => unknown;
}

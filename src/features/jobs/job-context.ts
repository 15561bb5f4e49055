import type { WarningLog } from '../../base/warning-log.js';
import type { ActiveJobRun, ProxyRun } from './api.js';
import type { JobContract } from './define-job.js';
import type { JobPaths } from './job-records.js';
import type { JobSettings } from './job-settings.js';
import type { Probation } from './machine/probation.js';
import type { JobStore } from './job-store.js';
import type { JobsDeps } from './job-deps.js';

/** The state and dependencies that the worker of a job shares with its attempts. */
export interface JobContext extends JobsDeps, JobContract {
  readonly probation: Probation;
  readonly faults: WarningLog;
  readonly paths: JobPaths;
  readonly settings: JobSettings;
  readonly store: JobStore;
  /** The name of the node. A proxy appends ` #` and a number. */
  readonly workerName: string;
  /** The current concurrency. It starts as `settings.concurrency`, and only a proxy changes it. */
  concurrency: number;
  readonly handler: (run: ActiveJobRun, controls: Omit<ProxyRun, keyof ActiveJobRun>) => unknown;
}

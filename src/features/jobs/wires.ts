import { call, defineService } from '../../cluster/rpc/contract.js';
import { idempotent } from '../../host/operations/wire.js';
import type { JobInfo, JobListOptions, JobPage, JobSummary } from './api.js';

/** Identifies one run. */
export interface RunRef {
  readonly name: string;
  readonly id: string;
}

/** When a run begins. `atMs` is in milliseconds since 1970. */
export interface RunTime {
  readonly delayMs?: number;
  readonly atMs?: number;
}

/** A run to start. */
export interface NewRun extends RunTime {
  readonly id: string;
  readonly input?: unknown;
  readonly priority?: number;
}

/** The response of `startMany`. */
export interface StartedRuns extends Omit<StartedRun, 'isNew'> {
  /** For each run, in the order of the request, whether it was new. */
  readonly isNew: readonly boolean[];
}

/** The response of `start`. */
export interface StartedRun {
  readonly isNew: boolean;
  /** Set if no running node defines the job. */
  readonly hasNoNode?: true;
}

/** The service for managing jobs, which every node with a registry offers. */
export const jobsContract = defineService('scalebus.jobs', {
  version: '1.0.0',
  methods: {
    jobs: call<{ readonly partial?: boolean } | undefined, readonly JobSummary[]>(idempotent),
    runs: call<{ readonly name: string } & JobListOptions, JobPage>(idempotent),
    info: call<RunRef, JobInfo>(idempotent),
    start: call<RunRef & NewRun, StartedRun>(),
    startMany: call<{ readonly name: string; readonly runs: readonly NewRun[] }, StartedRuns>(),
    cancel: call<RunRef, JobInfo>(),
    retry: call<RunRef & RunTime, JobInfo>(),
  },
});

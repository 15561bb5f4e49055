import { call, defineService } from '../../cluster/rpc/contract.ts';
import { idempotent } from '../../host/operations/wire.ts';
import type { JobInfo, JobListOptions, JobPage, JobSummary } from './api.ts';
import type { JobListState } from './job-states.ts';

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
  readonly reuseId?: boolean;
}

/** Requests an action on one page of the runs in a state. */
export interface BulkRequest {
  readonly name: string;
  readonly state: JobListState;
  readonly after?: string;
}

/** The response to a `BulkRequest`. */
export interface BulkPage {
  /** The number of runs that this request has changed. */
  readonly count: number;
  /** Set if more runs remain. It is `after` of the next request. */
  readonly next?: string;
}

/** The response of `add`. */
export interface AddedRun extends Omit<StartedRun, 'isNew'> {
  readonly id: string;
}

/** The response of `pause` and `resume`. */
export interface PauseState extends Omit<StartedRun, 'isNew'> {
  readonly isPaused: boolean;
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
    add: call<{ readonly name: string } & Omit<NewRun, 'id' | 'reuseId'>, AddedRun>(),
    pause: call<{ readonly name: string }, PauseState>(idempotent),
    resume: call<{ readonly name: string }, PauseState>(idempotent),
    retryAll: call<BulkRequest, BulkPage>(),
    cancelAll: call<BulkRequest, BulkPage>(),
    removeAll: call<BulkRequest, BulkPage>(),
  },
});

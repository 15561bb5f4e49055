import { call, defineService } from '../../../cluster/rpc/contract.js';
import type { JobSchedule } from '../job-schedule.js';
import type { JobListState } from '../job-states.js';
import type { RunHead, RunQuery } from '../machine/job-queue.js';
import type { ClaimLimits } from '../machine/job-rules.js';
import type { ChangeResult, SentChange } from '../machine/journaled-queue.js';

interface JobRef {
  readonly job: string;
}

/** Changes that one node sends together. A retry with the same id gets the same results. */
export interface ChangeBatch extends JobRef {
  readonly id: string;
  readonly changes: readonly SentChange[];
}

/**
 * A worker's request for runs. It carries the worker's whole state, so that a lost response or a new leader needs no
 * extra step.
 */
export interface Poll extends JobRef, ClaimLimits {
  /** The name of the worker's lease in the registry. */
  readonly worker: string;
  readonly node: string;
  readonly concurrency: number;
  /** The worker's unused fences. Each claim takes one. */
  readonly fences: readonly number[];
  /** The tokens of the claims that the worker knows. */
  readonly tokens: readonly number[];
  readonly keepMs: number;
  readonly lateMsMax: number;
  readonly schedule: JobSchedule['source'] | undefined;
}

/** How the claims of a worker at the leader differ from the `tokens` of its poll. */
export interface PollResponse {
  readonly claimed: readonly RunHead[];
  readonly ended: readonly number[];
}

/**
 * The service of every node with a data directory and a registry. All calls except `move` go to the leader of the job's
 * stream.
 */
export const queueContract = defineService('scalebus.job-queues', {
  version: '1.0.0',
  methods: {
    /** Requests a stream for the job. Returns true if the job has one afterwards. */
    move: call<JobRef, boolean>(),
    change: call<ChangeBatch, readonly ChangeResult[]>(),
    poll: call<Poll, PollResponse>(),
    /** Makes the leader respond to the open poll of a worker immediately. */
    interrupt: call<JobRef & { readonly worker: string }>(),
    read: call<JobRef & { readonly key: string }, RunHead | undefined>(),
    /** Waits for a run to end. Returns `undefined` if it does not end within a few seconds. */
    wait: call<JobRef & { readonly key: string }, RunHead | undefined>(),
    list: call<JobRef & { readonly query: RunQuery }, readonly RunHead[]>(),
    count: call<JobRef, Record<JobListState, number>>(),
  },
});

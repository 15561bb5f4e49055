/**
 * The calls to the node that leads the stream in which a job's runs are stored. Workers get runs by long polling. A
 * claim gives a run to a worker, and is identified by its fencing token.
 */
import { call, defineService } from '../../../cluster/rpc/contract.ts';
import type { JobSchedule } from '../job-schedule.ts';
import type { JobListState } from '../job-states.ts';
import type { RunHead, RunQuery } from '../machine/job-queue.ts';
import type { ClaimLimits } from '../machine/job-rules.ts';
import type { ChangeResult, SentChange } from '../machine/journaled-queue.ts';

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
  /** The id of the worker, which also names its lease: an ephemeral registry key without which it loses its claims. */
  readonly worker: string;
  readonly node: string;
  readonly concurrency: number;
  /**
   * The numbers of the worker's unused fences. A fence is an ephemeral registry key that exists while a claim lasts, so
   * that a handler can make its writes conditional on it (`run.condition`). Each claim takes one.
   */
  readonly fences: readonly number[];
  /** The tokens of the claims that the worker knows. */
  readonly tokens: readonly number[];
  /**
   * The job's options for the retention of ended runs and for its schedule, which the leader learns only from polls.
   */
  readonly keepMs: number;
  readonly lateMsMax: number;
  readonly schedule: JobSchedule['source'] | undefined;
}

/** How the claims of a worker at the leader differ from the `tokens` of its poll. */
export interface PollResponse {
  readonly claimed: readonly RunHead[];
  /** The tokens of the poll whose claims no longer exist. */
  readonly ended: readonly number[];
}

/** A list ends after the run with which it exceeds this size, even if more were requested. */
const listSizeMax = 4_000_000;

/** The runs of a list that fit into a response. */
export function cutList(runs: readonly RunHead[]): readonly RunHead[] {
  let size = 0;
  const last = runs.findIndex((run) => (size += run.size) > listSizeMax);
  return last < 0 ? runs : runs.slice(0, last + 1);
}

/** True if `cutList` may have dropped runs after these. */
export function mayBeCut(runs: readonly RunHead[]): boolean {
  return runs.reduce((size, run) => size + run.size, 0) > listSizeMax;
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
    /** Responds when the leader has seen the job's registry keys up to this revision. */
    catchUp: call<JobRef & { readonly revision: number }>(),
    count: call<JobRef, Record<JobListState, number>>(),
  },
});

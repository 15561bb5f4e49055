/**
 * The interfaces between the HTTP operations for workers and the nodes that serve them. A worker may report the outcome
 * of a task (`settle`) to any node, which forwards it to the node from which the task was taken.
 */
import { call, defineService, stream } from '../../cluster/rpc/contract.ts';
import type { FeatureHost, FeatureRef } from '../../host/feature.ts';
import type { Live } from '../../host/operations/live.ts';
import type { OperationRequest } from '../../host/operations/operation-request.ts';
import type { SettledTask, WorkTask } from './api.ts';
import type { SettleEntry, Take } from './options.ts';

/** A node's response to an entry. */
export interface NodeStatus extends SettledTask {
  /** Set if the node may have stopped since it sent the task. `status` then counts only if no lease is stored. */
  readonly hasStopped?: true;
}

/** A short server-sent event, or a part of a long one. */
export type EventChunk = string | { readonly bytes: Uint8Array; readonly isLast: boolean };

/** A worker's request to continue its session in a new response. */
export interface Resumption {
  readonly user: string;
  /** The id of the last task that the worker has received, or that of its session if it has received none. */
  readonly lastId: string;
  /** The worker's `take` as JSON, without the fields that change between its requests. */
  readonly request: string;
  readonly busy: number;
}

/** The service through which other nodes forward a worker's requests. Every node that has had a worker provides it. */
export const workersContract = defineService('scalebus.workers', {
  version: '1.0.0',
  methods: {
    settle: call<{ readonly user: string; readonly tasks: readonly SettleEntry[] }, readonly NodeStatus[]>(),
    /** Yields the events of the new response, or nothing if the session cannot be resumed. */
    resume: stream<Resumption, EventChunk>(),
  },
});

/** The part of a node that the operations use. */
export interface WorkersApi extends Pick<FeatureHost, 'members'> {
  take(take: Take, request: OperationRequest): Promise<Live<WorkTask>>;
  /** Applies an entry to a run whose node has stopped. Resolves with `undefined` if its lease is not stored. */
  settleLeasedRun(entry: SettleEntry, user: string): Promise<SettledTask | undefined>;
}

/** Reference to this feature, for use in its own files. */
export const workersRef: FeatureRef<unknown, WorkersApi> = { name: 'workers' };

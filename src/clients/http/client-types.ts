import type { CurrentGroupStrategy, PublishOptions, Receipt } from '../../cluster/bus/api.ts';
import type { ServiceContract } from '../../cluster/rpc/contract.ts';
import type { Duration } from '../../config/units.ts';
import type { Given } from '../../config/field.ts';
import type { clientCallOptions, clientOptions, workOptions } from './client-options.ts';
import type { JobInfo, JobOptions, JobStart, NewJobRun, TypedJobStart } from '../../features/jobs/api.ts';
import type { JobContract } from '../../features/jobs/define-job.ts';
import type { WorkTask } from '../../features/workers/api.ts';
import type { AppendOptions, AppendReceipt, ConsumerOptions } from '../../state/streams/api.ts';

/** Options of `createClient`. */
export interface ClusterClientOptions extends Given<typeof clientOptions> {}

interface LeaseOptions {
  /** Tasks that the handler works on at the same time. @defaultValue `limit`, or 1 */
  readonly concurrency?: number;
  /** The node abandons a task after this time without a renewal. The client renews by itself. @defaultValue '30s' */
  readonly lease?: Duration;
}

interface PollOptions extends LeaseOptions {
  /** `work` resolves after at most this many tasks. @defaultValue no limit */
  readonly limit?: number;
  /** `work` resolves after the first batch of tasks, or after this time without any. @defaultValue no limit */
  readonly wait?: Duration;
}

interface JobRequest extends PollOptions {
  /** The name of the job. */
  readonly job: string;
  /** The options of the job, as for `jobs.define`. */
  readonly options?: Omit<JobOptions, 'signal' | 'concurrency'>;
}

interface ConsumerRequest extends PollOptions {
  /** The name of the stream. */
  readonly stream: string;
  /** The name of the consumer. */
  readonly consumer: string;
  /** The options of the consumer, as for `stream.consumer`. */
  readonly options?: Omit<ConsumerOptions, 'signal'>;
}

interface ServiceRequest extends LeaseOptions {
  /** The name of the service. */
  readonly service: string;
  /** The version of the service, such as `1.0.0`. */
  readonly version: string;
  /** The methods that return a response. */
  readonly methods: readonly string[];
  /** The one-way methods. @defaultValue none */
  readonly oneWay?: readonly string[];
}

interface GroupRequest extends LeaseOptions {
  /** The name of the group. */
  readonly group: string;
  /** The patterns to subscribe to. */
  readonly topics: readonly string[];
  /** The strategy of the group. All members need the same one. @defaultValue 'random' */
  readonly strategy?: CurrentGroupStrategy;
}

/** The job, consumer, service or group whose tasks a worker takes. */
export type WorkRequest = JobRequest | ConsumerRequest | ServiceRequest | GroupRequest;

/** A task as its handler gets it. */
export interface ClientTask extends WorkTask {
  /** Aborted when the task is cancelled or its lease is lost. */
  readonly signal: AbortSignal;
  /** Stores the progress of a run. A failure goes to `onError`. */
  readonly progress: (value: unknown) => Promise<void>;
}

/** Options of `work`. */
export interface WorkOptions extends Given<typeof workOptions> {}

/** Options of `call`. */
export interface ClientCallOptions extends Given<typeof clientCallOptions> {}

/** The HTTP API of a cluster. It keeps nothing open, so it needs no `close`. Only `work` repeats a request. */
export interface ClusterClient {
  /**
   * Resolves with `false` if the job already has a run with this id. A contract of `defineJob` gives the input its
   * type, but only a worker that defines the job with it applies its schema.
   */
  startJob<Input>(
    job: string | JobContract<Input, unknown, unknown>,
    run: NoInfer<TypedJobStart<Input>>,
  ): Promise<boolean>;
  /** Starts a run of a job that is given by its name alone. */
  startJob(job: string, run: JobStart): Promise<boolean>;
  /** Starts a run with a generated id, and resolves with that id. */
  addJob<Input>(
    job: string | JobContract<Input, unknown, unknown>,
    run: NoInfer<Omit<NewJobRun, 'input'> & Pick<TypedJobStart<Input>, 'input'>>,
  ): Promise<string>;
  /**
   * Starts any number of runs, in as many requests as they need. After an error, some may be stored: repeat the call
   * with the same ids.
   */
  startJobs<Input>(
    job: string | JobContract<Input, unknown, unknown>,
    runs: readonly NoInfer<TypedJobStart<Input>>[],
  ): Promise<readonly boolean[]>;
  /** Starts runs of a job that is given by its name alone. */
  startJobs(job: string, runs: readonly JobStart[]): Promise<readonly boolean[]>;
  /** Rejects with `not-found` for an unknown id. */
  jobInfo(job: string | JobContract, id: string): Promise<JobInfo>;
  append(stream: string, value: unknown, options?: Omit<AppendOptions, 'signal'>): Promise<AppendReceipt>;
  publish(topic: string, value: unknown, options?: Pick<PublishOptions, 'key' | 'headers'>): Promise<Receipt>;
  /** With a contract in place of its name, only servers that satisfy its version are called. */
  call(
    service: string | ServiceContract,
    method: string,
    input?: unknown,
    options?: ClientCallOptions,
  ): Promise<unknown>;
  /**
   * Calls the handler for each task, and reports what the handler returns or throws to the node as the task's outcome.
   * It rejects if its first request fails. After that it reconnects, unless the request has `limit` or `wait`.
   */
  work(request: WorkRequest, handler: (task: ClientTask) => unknown, options?: WorkOptions): Promise<void>;
}

/**
 * The API of `node.jobs`. A job is a named kind of work that any node which defines it can do. A run is one piece of
 * that work, started with an id or by a schedule. An attempt is one call of the handler for a run, and it "holds" the
 * run while no other attempt may take it. A proxy is a definition of a job through which a node passes attempts to a
 * worker in another process.
 */
import type { ErrorRecord } from '../../base/error-record.ts';
import type { RegistryCondition } from '../../state/registry/api/registry-backend.ts';
import type { JobContract } from './define-job.ts';
import type { JobListState } from './job-states.ts';
import type {
  JobBulkOptions,
  JobListOptions,
  JobOptions,
  JobStart,
  JobStoreOptions,
  JobTime,
  JobWaitOptions,
  NewJobRun,
} from './options.ts';

export type { JobListState } from './job-states.ts';
export type { JobContract } from './define-job.ts';
export type { JobListOptions, JobOptions, JobStart, JobTime, JobWaitOptions, NewJobRun } from './options.ts';

/** One attempt of a run, as its handler sees it. */
export interface JobRun<Input = unknown> {
  /** The id given to `start`, or the planned time in ISO 8601. The same in each attempt. */
  readonly id: string;
  readonly input: Input;
  /** Counts from 1. */
  readonly attempt: number;
  /** The fencing token. Each later attempt has a higher one. */
  readonly token: number;
  /**
   * Aborted when the run is cancelled, its `timeout` expires, or this node must release it. The outcome of the handler
   * is then ignored.
   */
  readonly signal: AbortSignal;
  /**
   * Whether this attempt still holds the run. It reads the clock, so it is correct even directly after a pause of the
   * process.
   */
  readonly isHeld: boolean;
  /** Makes a write conditional on this attempt still holding the run: `registry.put(path, value, { lock: run })`. */
  readonly condition: RegistryCondition;
}

/**
 * The run that `define` passes to its handler. It is a separate type, so that a `JobRun` in a test needs no `progress`.
 */
export interface ActiveJobRun<Input = unknown> extends JobRun<Input> {
  /**
   * Shows a value of up to 16 KiB as `progress` in the status. Resolves when this value or a later one is
   * stored, or the attempt is over. It never rejects, so you need not await it. Throws `invalid-value` and `too-large`.
   */
  readonly progress: (value: unknown) => Promise<void>;
}

/**
 * An attempt that this node runs on behalf of a worker in another process. Its methods abort `signal`, and the handler
 * must then return.
 */
export interface ProxyRun extends ActiveJobRun {
  /** Returns a run that no worker has received. This does not count as an attempt. */
  handBack(): void;
  /** Reports that the worker is gone. This counts towards `takeoversMax`, and not as a failed attempt. */
  lose(): void;
  /**
   * Leaves the attempt to its worker, because this node stops. The run is stored with a lease, which `holder` can renew
   * and end through any node. `options` are those of the job's definition.
   */
  detach(lease: { readonly holder: string; readonly leaseMs: number; readonly options: object }): void;
  /** Resolves after the handler has returned, with whether its outcome was stored. Never rejects. */
  readonly ended: Promise<boolean>;
}

/** A job that is defined on behalf of workers in other processes. */
export interface ProxyJob extends Pick<DefinedJob, 'stop'> {
  /**
   * Sets how many runs this node takes at a time from now on, which may be 0. It aborts nothing, and a run that the
   * node is already claiming may still arrive.
   */
  setConcurrency(concurrency: number): void;
  /** Sets the concurrency to 0, and waits up to a second for the runs that the node is already claiming. */
  pause(): Promise<void>;
}

/** Executes a run. Its result is stored, and may be any value of up to 256 KiB that a call can send. */
export type JobHandler<Input = unknown> = { handle(run: JobRun<Input>): unknown }['handle'];

/** The run to pass to `start` for a typed job. */
export type TypedJobStart<Input> = Omit<JobStart, 'input'> &
  (undefined extends Input ? { readonly input?: Input } : { readonly input: Input });

/** The current status of a run. */
export interface JobStatus<Result = unknown> {
  readonly id: string;
  /** A delayed run is `waiting`, and has `dueAtMs`. A cancelled run is `failed`, and has `isCancelled`. */
  readonly state: 'waiting' | 'running' | 'done' | 'failed';
  /** The number of attempts that have begun. */
  readonly attempt: number;
  /** The node that runs it, or that ended it. */
  readonly node?: string;
  readonly result?: Result;
  /**
   * Set if the run is `done`, but its result is lost: it had more than 256 KiB, or could not be serialized. `wait`
   * rejects with this code.
   */
  readonly resultError?: 'too-large' | 'invalid-value';
  /** Why the run failed, or why a schema has refused its input. A run that awaits a retry has only `lastError`. */
  readonly error?: string;
  /** The latest error of a handler or a schema, with its stack and cause. It stays until the run is `done`. */
  readonly lastError?: ErrorRecord;
  /** When the run was stored. Missing if the stored run has no such time. */
  readonly createdAtMs?: number;
  /** When the latest attempt began. */
  readonly startedAtMs?: number;
  readonly endedAtMs?: number;
  /** When the delay, or the backoff before the next attempt, ends. */
  readonly dueAtMs?: number;
  readonly isCancelled?: true;
  /** The priority of an unfinished run, if it was given one. */
  readonly priority?: number;
  /** The last value of `run.progress`, until the run ends. */
  readonly progress?: unknown;
}

/** A status with the input, which is stored unless the run is `done`. */
export interface JobInfo<Input = unknown, Result = unknown> extends JobStatus<Result> {
  readonly input?: Input;
  /** Set if the run waits and its job is paused. Lists omit it. */
  readonly isJobPaused?: true;
  /** Set if the run waits and no running node defines its job. Lists omit it. */
  readonly hasNoNode?: true;
}

/** A page of the runs of a job. */
export interface JobPage<Input = unknown, Result = unknown> {
  readonly runs: readonly JobInfo<Input, Result>[];
  /** The option `after` for the next page. The last page has none. */
  readonly next?: string;
}

/** A job with the nodes that define it, and the numbers of its runs. */
export interface JobSummary {
  readonly name: string;
  readonly nodes: readonly string[];
  readonly runs: Readonly<Record<JobListState, number>>;
  readonly isPaused?: true;
  /**
   * Why the runs in the job's stream could not be counted. `runs` is then meaningless. Only set in response to a
   * request with `partial`.
   */
  readonly error?: string;
}

/** A job that this node runs. `await using` stops it at the end of the block. */
export interface DefinedJob extends AsyncDisposable {
  /**
   * Takes no more runs. Runs that do not end within the node's `drainMs` are aborted and move to another node.
   * Idempotent.
   */
  stop(): Promise<void>;
}

/**
 * Work that runs on one node at a time, and on another one if that node dies. Calls reject like those of the registry.
 */
export interface Jobs {
  /**
   * Lets this node run a job. It also resolves during an outage of the registry. Rejects with `invalid-options` and
   * `in-use`, and with `cancelled` if the `signal` is aborted already.
   */
  define<Parsed, Returned>(
    job: string | JobContract<unknown, unknown, Parsed, Returned>,
    options: JobOptions,
    run: NoInfer<(run: ActiveJobRun<Parsed>) => Returned | PromiseLike<Returned>>,
  ): Promise<DefinedJob>;
  /** Defines a job by its name alone. The handler declares the type of the input. */
  define<Input = unknown>(
    name: string,
    options: JobOptions,
    run: { handle(run: ActiveJobRun<Input>): unknown }['handle'],
  ): Promise<DefinedJob>;
  /**
   * Stores a run. Resolves with `false` if the id is known already, so it is safe to repeat. Rejects with `overloaded`
   * if too many runs wait, and with `invalid-value` if the schema refuses the input.
   */
  start<Input>(
    job: string | JobContract<Input, unknown, unknown>,
    run: NoInfer<TypedJobStart<Input>> & JobStoreOptions,
  ): Promise<boolean>;
  /** Stores a run of a job that is given by its name alone. */
  start(name: string, run: JobStart & JobStoreOptions): Promise<boolean>;
  /** Like `start` with a random id, with which it resolves. A repeated call stores another run. */
  add<Input>(
    job: string | JobContract<Input, unknown, unknown>,
    run: NoInfer<Omit<NewJobRun, 'input'> & Pick<TypedJobStart<Input>, 'input'>> & JobStoreOptions,
  ): Promise<string>;
  /** Stores a run of a job that is given by its name alone. */
  add(name: string, run?: NewJobRun & JobStoreOptions): Promise<string>;
  /**
   * Like `start` for each run, in this order, but with few writes. If one run is invalid, none is stored. After any
   * other error some may be stored, and it is safe to repeat the call.
   */
  startMany<Input>(
    job: string | JobContract<Input, unknown, unknown>,
    runs: readonly NoInfer<TypedJobStart<Input>>[],
    options?: JobStoreOptions,
  ): Promise<boolean[]>;
  /** Stores several runs of a job that is given by its name alone. */
  startMany(name: string, runs: readonly JobStart[], options?: JobStoreOptions): Promise<boolean[]>;
  /**
   * The status of a run, or `undefined` for an unknown id. Without an id, it is the status of the newest scheduled run.
   */
  status<Result>(
    job: string | JobContract<unknown, Result, unknown, unknown>,
    id?: string,
  ): Promise<JobStatus<Result> | undefined>;
  /**
   * Waits until a run is `done` or `failed`. Rejects with `too-large` or `invalid-value` if it is done, but its result
   * could not be stored.
   */
  wait<Result>(
    job: string | JobContract<unknown, Result, unknown, unknown>,
    id: string,
    options?: JobWaitOptions,
  ): Promise<JobStatus<Result>>;
  /**
   * Lists a page of runs: first the unfinished ones in the order in which they were started, then the finished ones,
   * newest first.
   */
  list<Input, Result>(
    job: string | JobContract<Input, Result, unknown, unknown>,
    options?: JobListOptions,
  ): Promise<JobPage<Input, Result>>;
  /** Ends a run, and aborts the `signal` of its handler. Resolves with `false` if the run is unknown or has ended. */
  cancel(job: string | JobContract, id: string): Promise<boolean>;
  /**
   * Starts a failed or cancelled run again, with the same input and a full set of attempts. Resolves with `false` for
   * any other run. Rejects with `overloaded` like `start`, and with `incompatible` if the run was stored without its
   * input.
   */
  retry(job: string | JobContract, id: string, time?: JobTime): Promise<boolean>;
  /**
   * Lets no worker in the cluster begin a run until `resume`. Running handlers finish, and `start` still stores runs.
   */
  pause(job: string | JobContract): Promise<void>;
  /** Ends a pause, if there is one. */
  resume(job: string | JobContract): Promise<void>;
  /**
   * Like `retry` for all runs in a state. Resolves with their number. After an error, some may be retried. Like
   * `cancelAll` and `removeAll`, it rejects with `not-found` if the job has no worker, no run and no stream.
   */
  retryAll(
    job: string | JobContract,
    filter: JobBulkOptions & { readonly state: 'failed' | 'cancelled' },
  ): Promise<number>;
  /** Like `cancel` for all runs in a state. Resolves with their number. After an error, some may be cancelled. */
  cancelAll(
    job: string | JobContract,
    filter: JobBulkOptions & { readonly state: 'delayed' | 'waiting' | 'running' },
  ): Promise<number>;
  /**
   * Deletes all runs in a state, so that their ids can start again. Resolves with their number. After an error, some
   * may be deleted.
   */
  removeAll(
    job: string | JobContract,
    filter: JobBulkOptions & { readonly state: Exclude<JobListState, 'running'> },
  ): Promise<number>;
}

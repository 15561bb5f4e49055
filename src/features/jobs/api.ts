import type { RegistryCondition } from '../../state/registry/api/registry-backend.js';
import type { JobOptions, JobWaitOptions } from './options.js';

export type { JobOptions, JobWaitOptions } from './options.js';

/** One attempt of a run, as its handler sees it. */
export interface JobRun<Input = unknown> {
  /** The id given to `start`, or the planned time in ISO 8601. The same in each attempt. */
  readonly id: string;
  readonly input: Input;
  /** Counts from 1. */
  readonly attempt: number;
  /** The fencing token. Each later attempt has a higher one. */
  readonly token: number;
  /** Aborted when this node must give up the run. Then the outcome of the handler is ignored, and the run starts again. */
  readonly signal: AbortSignal;
  /** Reads the clock, so it is right also directly after a pause of the process. */
  readonly isHeld: boolean;
  /** Lets the run protect a write: `registry.put(path, value, { lock: run })`. */
  readonly condition: RegistryCondition;
}

/** Does the work. What it returns is kept as JSON, up to 16 KiB. */
export type JobHandler<Input = unknown> = { handle(run: JobRun<Input>): unknown }['handle'];

/** What `start` needs. */
export interface JobStart {
  /** 1 to 128 bytes. */
  readonly id: string;
  /** JSON, up to 16 KiB. */
  readonly input?: unknown;
}

/** What the registry knows about a run. */
export interface JobStatus {
  readonly id: string;
  readonly state: 'waiting' | 'running' | 'done' | 'failed';
  /** Attempts that have begun. */
  readonly attempt: number;
  /** The node that runs it, or that ended it. */
  readonly node?: string;
  readonly result?: unknown;
  /** Why it failed. */
  readonly error?: string;
  readonly endedAtMs?: number;
}

/** A job that this node runs. */
export interface DefinedJob {
  /** Takes no more runs. Runs that do not end within the node's `drainMs`, at most 10 s, are aborted and move to another node. Idempotent. */
  stop(): Promise<void>;
}

/** Work that runs on one node at a time, and on another one if that node dies. Calls reject like those of the registry. */
export interface Jobs {
  /** Lets this node run a job. It also resolves during an outage of the registry. Rejects with `invalid-options` and `in-use`. */
  define<Input = unknown>(name: string, options: JobOptions, run: JobHandler<Input>): Promise<DefinedJob>;
  /** Stores a run. Resolves with `false` if the id is known already, so it is safe to repeat. Rejects with `overloaded` if too many runs wait. */
  start(name: string, run: JobStart): Promise<boolean>;
  /** `undefined` for an unknown id. Without an id: the newest run by the schedule. */
  status(name: string, id?: string): Promise<JobStatus | undefined>;
  /** Waits until a run that was given to `start` is `done` or `failed`. */
  wait(name: string, id: string, options?: JobWaitOptions): Promise<JobStatus>;
}

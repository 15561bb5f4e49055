/**
 * The registry paths of jobs, and the conversions of their stored runs. A run is one piece of work of a job. It is open
 * until it is done or failed, and then ended. Its record is the stored JSON. Its head is the queue's small entry for
 * it, whose `body` is that JSON. Its key is its id, escaped for use in a path.
 */
import { type ErrorRecord, toErrorRecord } from '../../base/error-record.ts';
import { ClusterError } from '../../base/errors.ts';
import { hashText } from '../../base/hash.ts';
import type { JobInfo, JobStatus } from './api.ts';
import type { RegistryWrite } from '../../state/registry/api/registry-backend.ts';
import { nameToPath } from '../../state/registry/api/registry-checks.ts';
import { readJobValue, showJobValue, showProgress } from './job-values.ts';
import { isEndedState, type RunHead } from './machine/job-queue.ts';
import {
  type EndedRecord,
  findEnded,
  findLease,
  findRun,
  readTimes,
  recordToText,
  type RunRecord,
} from './machine/run-records.ts';

/** The registry path below which all jobs have their keys. */
export const jobsRoot = '/jobs';
/**
 * The path below which each job publishes how much of the registry its ended runs use. No escaped job name collides
 * with it.
 */
export const sizesRoot = '/jobs/%sizes';
/** Number of paths over which the ended runs of a job are spread, so that the cleaner lists only a few at a time. */
export const shardCount = 64;

/** The registry paths of one job; see docs/reference/formats.md. */
export class JobPaths {
  /** The subtree with all keys of the job. */
  readonly root: string;
  /** The subtree that the workers of the job watch. */
  readonly live: string;
  readonly nodes: string;
  readonly schedule: string;
  /** Marker that exists while the job has too many open runs to accept more. */
  readonly full: string;
  /** Marker that exists while the job has too many delayed runs to accept more of them. */
  readonly fullOfDelayed: string;
  /** The recent claims, for the rate limit. */
  readonly rate: string;
  /** Marker that exists once the runs have moved to a stream. */
  readonly moved: string;
  /** Marker that exists while no run of the job may begin. */
  readonly paused: string;

  constructor(name: string) {
    this.root = nameToPath(jobsRoot, name);
    this.live = `${this.root}/live`;
    this.nodes = `${this.live}/nodes`;
    this.schedule = `${this.live}/schedule`;
    this.full = `${this.live}/full`;
    this.fullOfDelayed = `${this.live}/fullOfDelayed`;
    this.rate = `${this.live}/rate`;
    this.moved = `${this.live}/moved`;
    this.paused = `${this.live}/paused`;
  }

  /** The ephemeral key of a worker of a job in a stream. The worker loses its runs when this key disappears. */
  lease(worker: string): string {
    return `${this.live}/leases/${worker}`;
  }

  /**
   * A fence is an ephemeral key that exists while one attempt of a job in a stream holds its run. `run.condition`
   * checks it, so that a handler's conditional writes fail once the attempt is over.
   */
  fence(worker: string, fence: number): string {
    return `${this.root}/fences/${worker}/${fence}`;
  }

  node(name: string): string {
    return `${this.nodes}/${name}`;
  }

  run(key: string): string {
    return `${this.live}/runs/${key}`;
  }

  /** The ephemeral key that says which worker executes a run in the registry. */
  claim(key: string): string {
    return `${this.run(key)}/claim`;
  }

  shard(index: number): string {
    return `${this.root}/ended/${index}`;
  }

  ended(key: string): string {
    return `${this.shard(hashText(key) % shardCount)}/${key}`;
  }
}

/** Escapes an id for use as one segment of a path. */
export function idToKey(id: string): string {
  return nameToPath('', id).slice(1);
}

/** Reverses `idToKey`. It also unescapes the name of a job. */
export function keyToName(key: string): string {
  return key.replaceAll(/%[0-7][\dA-F]|%C2%[89][\dA-F]/g, decodeURIComponent);
}

/** The write that stores a record. */
export function putRecord(path: string, record: Parameters<typeof recordToText>[0]): RegistryWrite {
  return { type: 'put', path, value: recordToText(record) };
}

/**
 * The record of an open run whose body is loaded. `attempt` and two times come from the head, because a claim and the
 * end of a delay change only the head.
 */
export function headToRun({ key, body, attempt, atMs, claim }: RunHead): RunRecord {
  const record = requireKnownFormat(key, findRun(String(body)));
  return { ...record, attempt, dueAtMs: atMs, startedAtMs: claim?.atMs ?? record.startedAtMs };
}

/** The record of an ended run whose body is loaded. */
export function headToEnded({ key, body }: RunHead): EndedRecord {
  return requireKnownFormat(key, findEnded(String(body)));
}

/** Returns a parsed record, or throws `incompatible` if it could not be parsed. */
export function requireKnownFormat<T>(path: string, record: T | undefined): T {
  if (record !== undefined) return record;
  throw new ClusterError('incompatible', `${path} has an unknown format: upgrade this node, or delete the key`);
}

/** Converts a run to its public form. */
export function headToInfo(head: RunHead): JobInfo {
  if (isEndedState(head.state)) return endedToInfo(headToEnded(head));
  const run = headToRun(head);
  const lease = findLease(run);
  return lease === undefined ? runToInfo(run, head.claim?.node) : runToInfo({ ...run, dueAtMs: undefined }, lease.node);
}

function runToInfo(run: RunRecord, node: string | undefined): JobInfo {
  const { id, attempt, dueAtMs, input, packed, refusal, priority, progress } = run;
  const lastError = findLastError(run);
  // `refusal` is the error with which the schema rejected the input. It is shown only while the run waits after that
  // attempt.
  const isInputRejected = typeof refusal === 'string' && node === undefined && attempt > 0;
  return {
    id,
    state: node === undefined ? 'waiting' : 'running',
    attempt,
    ...(node !== undefined && { node }),
    ...readTimes(run),
    ...(dueAtMs !== undefined && { dueAtMs }),
    ...(priority !== undefined && { priority }),
    ...(progress !== undefined && { progress: showProgress(run) }),
    ...(isInputRejected && { error: refusal }),
    ...(lastError && { lastError }),
    ...(input !== undefined && { input: showJobValue(input, packed) }),
  };
}

/**
 * Converts an ended run to its public form. `packed` is the exact result as MessagePack. A failed run instead has
 * `run`, its last open record, which has the input.
 */
export function endedToInfo(record: EndedRecord): JobInfo {
  const { run, packed } = record;
  const status = toOutcome(record);
  if (packed !== undefined) return { ...status, result: showJobValue(status.result, packed) };
  return run?.input === undefined ? status : { ...status, input: showJobValue(run.input, run.packed) };
}

/** The outcome of an ended run. Throws `invalid-value` if its result cannot be decoded. */
export function endedToStatus(record: EndedRecord): JobStatus {
  const status = toOutcome(record);
  return record.packed === undefined ? status : { ...status, result: readJobValue(status.result, record.packed) };
}

/** The status of an ended run, with its result as JSON. */
function toOutcome({ run, packed: _packed, createdAtMs, startedAtMs, resultError, ...status }: EndedRecord): JobStatus {
  const lastError = run && findLastError(run);
  return {
    ...status,
    ...(resultError && { resultError }),
    ...readTimes(run ?? { createdAtMs, startedAtMs }),
    ...(lastError && { lastError }),
  };
}

function findLastError({ lastError }: RunRecord): ErrorRecord | undefined {
  return lastError === undefined ? undefined : toErrorRecord(lastError);
}

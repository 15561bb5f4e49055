import { ClusterError } from '../../base/errors.js';
import { hashText } from '../../base/hash.js';
import type { JobInfo, JobStatus } from './api.js';
import type { RegistryWrite } from '../../state/registry/api/registry-backend.js';
import { nameToPath } from '../../state/registry/api/registry-checks.js';
import { readJobValue, showJobValue } from './job-values.js';
import { isEndedState, type RunHead } from './machine/job-queue.js';
import { type EndedRecord, findEnded, findRun, recordToText, type RunRecord } from './machine/run-records.js';

/** The keys of all jobs are below it. */
export const jobsRoot = '/jobs';
/** Each job says below this path how much of the registry its ended runs take. No escaped name equals it. */
export const sizesRoot = '/jobs/%sizes';
/** Ended runs are spread over this many paths, so that the cleaner lists few at once. */
export const shards = 64;
/** Earlier releases take this for a node with room for all runs, so they claim none. */
export const blockerName = '%moved';

/** The keys of one job; see docs/reference/formats.md. */
export class JobPaths {
  /** What the nodes of the job watch. */
  readonly live: string;
  readonly nodes: string;
  readonly schedule: string;
  readonly full: string;
  readonly fullOfDelayed: string;
  readonly rate: string;
  /** Exists from the moment when a stream has the runs. */
  readonly moved: string;
  readonly #root: string;

  constructor(name: string) {
    this.#root = nameToPath(jobsRoot, name);
    this.live = `${this.#root}/live`;
    this.nodes = `${this.live}/nodes`;
    this.schedule = `${this.live}/schedule`;
    this.full = `${this.live}/full`;
    this.fullOfDelayed = `${this.live}/fullOfDelayed`;
    this.rate = `${this.live}/rate`;
    this.moved = `${this.live}/moved`;
  }

  lease(worker: string): string {
    return `${this.live}/leases/${worker}`;
  }

  fence(worker: string, fence: number): string {
    return `${this.#root}/fences/${worker}/${fence}`;
  }

  node(name: string): string {
    return `${this.nodes}/${name}`;
  }

  run(key: string): string {
    return `${this.live}/runs/${key}`;
  }

  claim(key: string): string {
    return `${this.run(key)}/claim`;
  }

  shard(index: number): string {
    return `${this.#root}/ended/${index}`;
  }

  ended(key: string): string {
    return `${this.shard(hashText(key) % shards)}/${key}`;
  }
}

/** An id as one level of a path. */
export function idToKey(id: string): string {
  return nameToPath('', id).slice(1);
}

/** The reverse of `idToKey`, also for the name of a job. */
export function keyToName(key: string): string {
  return key.replaceAll(/%[0-7][\dA-F]|%C2%[89][\dA-F]/g, decodeURIComponent);
}

/** The write that stores a record. */
export function putRecord(path: string, record: Parameters<typeof recordToText>[0]): RegistryWrite {
  return { type: 'put', path, value: recordToText(record) };
}

/** The record of an open run whose body is loaded. A claim and the end of a delay change only the head. */
export function headToRun({ key, body, attempt, atMs }: RunHead): RunRecord {
  return { ...known(key, findRun(String(body))), attempt, dueAtMs: atMs };
}

/** The record of an ended run whose body is loaded. */
export function headToEnded({ key, body }: RunHead): EndedRecord {
  return known(key, findEnded(String(body)));
}

/** Throws `incompatible` for a record that could not be read. */
export function known<T>(path: string, record: T | undefined): T {
  if (record !== undefined) return record;
  throw new ClusterError('incompatible', `${path} has an unknown format: upgrade this node, or delete the key`);
}

/** A run as programs see it. */
export function headToInfo(head: RunHead): JobInfo {
  return isEndedState(head.state) ? endedToInfo(headToEnded(head)) : runToInfo(headToRun(head), head.claim?.node);
}

function runToInfo(
  { id, attempt, dueAtMs, input, packed, refusal, priority, progress }: RunRecord,
  node: string | undefined,
): JobInfo {
  const isRefused = typeof refusal === 'string' && node === undefined && attempt > 0;
  return {
    id,
    state: node === undefined ? 'waiting' : 'running',
    attempt,
    ...(node !== undefined && { node }),
    ...(dueAtMs !== undefined && { dueAtMs }),
    ...(priority !== undefined && { priority }),
    ...(progress !== undefined && { progress }),
    ...(isRefused && { error: refusal }),
    ...(input !== undefined && { input: showJobValue(input, packed) }),
  };
}

/** An ended run as programs see it. */
export function endedToInfo({ run, packed, ...status }: EndedRecord): JobInfo {
  if (packed !== undefined) return { ...status, result: showJobValue(status.result, packed) };
  return run?.input === undefined ? status : { ...status, input: showJobValue(run.input, run.packed) };
}

/** The outcome of an ended run. Throws `invalid-value` if its result cannot be decoded. */
export function endedToStatus({ run: _run, packed, ...status }: EndedRecord): JobStatus {
  return packed === undefined ? status : { ...status, result: readJobValue(status.result, packed) };
}

import { hashText } from '../../core/hash.js';
import type { JobInfo, JobStatus } from './api.js';
import type { RegistryWrite } from '../../state/registry/api/registry-backend.js';
import { nameToPath } from '../../state/registry/api/registry-checks.js';
import { readJobValue, showJobValue } from './job-values.js';

const format = 1;
/** Nodes that know no delay would run such a run at once. They report a record of this format and leave it alone. */
const delayedFormat = 2;
/** The keys of all jobs are below it. */
export const jobsRoot = '/jobs';
/** Ended runs are spread over this many paths, so that the cleaner lists few at once. */
export const shards = 64;
/** All runs by the schedule have this key, so they never overlap. No escaped id equals it. */
export const scheduledKey = '%scheduled';

/** A run that has not ended. Fields that this release does not know stay in it through all attempts, and through `retry`. */
export interface RunRecord {
  readonly id: string;
  readonly input?: unknown;
  /** `JobValue.packed` of the input. Nothing has checked that. */
  readonly packed?: unknown;
  /** The context of `start`, as an object of texts. Nothing has checked that. */
  readonly headers?: unknown;
  readonly attempt: number;
  /** Attempts whose handler threw. */
  readonly failures: number;
  /** Attempts that a node gave back, because it stopped or its schema refused the input. */
  readonly handovers: number;
  /** No node takes the run while it has this time. The first node whose clock reaches it removes it. */
  readonly dueAtMs?: number | undefined;
  /** The text with which a schema refused the input in the last attempt. Nothing has checked that. */
  readonly refusal?: unknown;
}

/** A run that has ended. */
export interface EndedRecord extends JobStatus {
  readonly node: string;
  readonly endedAtMs: number;
  /** `JobValue.packed` of the result. Nothing has checked that. */
  readonly packed?: unknown;
  /** What `retry` starts again. Only failed runs have it, and none that an earlier release has ended. */
  readonly run?: RunRecord | undefined;
}

/** All times of the schedule `plan` up to `untilMs` are handled. */
export interface ScheduleRecord {
  readonly plan: string;
  readonly untilMs: number;
}

/** The keys of one job; see docs/reference/formats.md. */
export class JobPaths {
  /** What the nodes of the job watch. */
  readonly live: string;
  readonly nodes: string;
  readonly schedule: string;
  readonly full: string;
  readonly fullOfDelayed: string;
  readonly #root: string;

  constructor(name: string) {
    this.#root = nameToPath(jobsRoot, name);
    this.live = `${this.#root}/live`;
    this.nodes = `${this.live}/nodes`;
    this.schedule = `${this.live}/schedule`;
    this.full = `${this.live}/full`;
    this.fullOfDelayed = `${this.live}/fullOfDelayed`;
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

/** A run before its first attempt. */
export function createRun(id: string, input?: unknown): RunRecord {
  return { id, input, attempt: 0, failures: 0, handovers: 0 };
}

/** True for a run that waits for the time that `start` or `retry` gave it. The pause between two tries does not count. */
export function isDelayed({ dueAtMs, attempt }: RunRecord): boolean {
  return dueAtMs !== undefined && attempt === 0;
}

/** How often a run has lost its node, if no attempt works now. */
export function countLosses({ attempt, failures, handovers }: RunRecord): number {
  return attempt - failures - handovers;
}

/** The write that stores a record. */
export function putRecord(path: string, record: RunRecord | ScheduleRecord | EndedRecord): RegistryWrite {
  const version = 'failures' in record && isDelayed(record) ? delayedFormat : format;
  return { type: 'put', path, value: JSON.stringify({ format: version, ...record }) };
}

/** An open run as programs see it. `node` has its claim. */
export function runToInfo(
  { id, attempt, dueAtMs, input, packed, refusal }: RunRecord,
  node: string | undefined,
): JobInfo {
  const isRefused = typeof refusal === 'string' && node === undefined && attempt > 0;
  return {
    id,
    state: node === undefined ? 'waiting' : 'running',
    attempt,
    ...(node !== undefined && { node }),
    ...(dueAtMs !== undefined && { dueAtMs }),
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

/** `undefined` if the text is no run in a known format. */
export function findRun(text: string): RunRecord | undefined {
  return toRun(readFields(text, [format, delayedFormat]));
}

function toRun(value: unknown): RunRecord | undefined {
  const { format: _format, id, attempt, failures, handovers, dueAtMs, ...rest }: Fields = Object(value);
  if (typeof id !== 'string' || typeof attempt !== 'number') return undefined;
  if (typeof failures !== 'number' || typeof handovers !== 'number') return undefined;
  if (dueAtMs !== undefined && typeof dueAtMs !== 'number') return undefined;
  return { id, ...rest, attempt, failures, handovers, dueAtMs };
}

/** `undefined` if the text is no schedule in a known format. */
export function findSchedule(text: string): ScheduleRecord | undefined {
  const { plan, untilMs } = readFields(text);
  return typeof plan === 'string' && typeof untilMs === 'number' ? { plan, untilMs } : undefined;
}

/** `undefined` if the text is no ended run in a known format. */
export function findEnded(text: string): EndedRecord | undefined {
  const { id, state, attempt, node, result, packed, error, endedAtMs, isCancelled, run } = readFields(text);
  if (typeof id !== 'string' || typeof attempt !== 'number') return undefined;
  if (typeof node !== 'string' || typeof endedAtMs !== 'number') return undefined;
  if (state === 'done') return { id, state, attempt, node, endedAtMs, result, packed };
  if (state !== 'failed' || typeof error !== 'string') return undefined;
  return { id, state, attempt, node, endedAtMs, error, ...(isCancelled === true && { isCancelled }), run: toRun(run) };
}

type Fields = Readonly<Record<string, unknown>>;

function readFields(text: string, known: readonly unknown[] = [format]): Fields {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === 'object' && value !== null && 'format' in value && known.includes(value.format)
      ? value
      : {};
  } catch {
    // The caller reports the key.
    return {};
  }
}

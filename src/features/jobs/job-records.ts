import { hashText } from '../../core/hash.js';
import type { JobStatus } from './api.js';
import type { RegistryWrite } from '../../state/registry/api/registry-backend.js';
import { nameToPath } from '../../state/registry/api/registry-checks.js';

const format = 1;
/** Ended runs are spread over this many paths, so that the cleaner lists few at once. */
export const shards = 64;
/** All runs by the schedule have this key, so they never overlap. No escaped id equals it. */
export const scheduledKey = '%scheduled';
/** The limit for an input and for a result. */
export const valueBytesMax = 16_384;

/** A run that has not ended. */
export interface RunRecord {
  readonly id: string;
  readonly input?: unknown;
  readonly attempt: number;
  /** Attempts whose handler threw. */
  readonly failures: number;
  /** Attempts that a stopping node gave back. */
  readonly handovers: number;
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
  readonly schedule: string;
  readonly full: string;
  readonly #root: string;

  constructor(name: string) {
    this.#root = nameToPath('/jobs', name);
    this.live = `${this.#root}/live`;
    this.schedule = `${this.live}/schedule`;
    this.full = `${this.live}/full`;
  }

  node(name: string): string {
    return `${this.live}/nodes/${name}`;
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

/** A run before its first attempt. */
export function createRun(id: string, input?: unknown): RunRecord {
  return { id, input, attempt: 0, failures: 0, handovers: 0 };
}

/** The write that stores a record. */
export function putRecord(path: string, record: RunRecord | ScheduleRecord | JobStatus): RegistryWrite {
  return { type: 'put', path, value: JSON.stringify({ format, ...record }) };
}

/** `undefined` if the text is no run in a known format. */
export function findRun(text: string): RunRecord | undefined {
  const { id, input, attempt, failures, handovers } = readFields(text);
  if (typeof id !== 'string' || typeof attempt !== 'number') return undefined;
  if (typeof failures !== 'number' || typeof handovers !== 'number') return undefined;
  return { id, input, attempt, failures, handovers };
}

/** `undefined` if the text is no schedule in a known format. */
export function findSchedule(text: string): ScheduleRecord | undefined {
  const { plan, untilMs } = readFields(text);
  return typeof plan === 'string' && typeof untilMs === 'number' ? { plan, untilMs } : undefined;
}

/** `undefined` if the text is no ended run in a known format. */
export function findEnded(text: string): JobStatus | undefined {
  const { id, state, attempt, node, result, error, endedAtMs } = readFields(text);
  if (typeof id !== 'string' || typeof attempt !== 'number') return undefined;
  if (typeof node !== 'string' || typeof endedAtMs !== 'number') return undefined;
  if (state === 'done') return { id, state, attempt, node, endedAtMs, result };
  return state === 'failed' && typeof error === 'string' ? { id, state, attempt, node, endedAtMs, error } : undefined;
}

function readFields(text: string): Readonly<Record<string, unknown>> {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === 'object' && value !== null && 'format' in value && value.format === format ? value : {};
  } catch {
    // The caller reports the key.
    return {};
  }
}

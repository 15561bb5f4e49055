/** Checks and encodes a run that a program starts. It stores nothing, and needs no running node. */
import { ClusterError } from '../../base/errors.ts';
import { checkName } from '../../base/stored-values.ts';
import { filterValue } from '../../cluster/rpc/serving/schema-check.ts';
import type { Resolved } from '../../config/field.ts';
import type { JobContract } from './define-job.ts';
import { inputToJobValue, type JobValue, readJobValue } from './job-values.ts';
import { type JobStart, startFields, type timeFields } from './options.ts';
import { isPlainDataSchema, toPlainInput } from '../../cluster/rpc/plain-data.ts';

/** A checked run. */
export interface RunStart {
  readonly id: string;
  /** The input without the fields that the schema drops. It lacks the schema's conversions, which each attempt applies. */
  readonly value: JobValue;
  readonly dueAtMs: number | undefined;
  readonly priority: number | undefined;
  readonly reuseId: boolean;
}

/** Rejects with `invalid-options`, `invalid-value` or `too-large`. The caller may change the input as soon as this returns. */
export async function readRunStart(job: JobContract, run: JobStart, nowMs: number): Promise<RunStart> {
  const options = startFields.read('start', run);
  const { id, priority, reuseId = false } = options;
  const input = isPlainDataSchema(job.input) ? toPlainInput(options.input) : options.input;
  checkRunId(id);
  const start = { id, value: inputToJobValue(input), dueAtMs: findDueAtMs(options, nowMs), priority, reuseId };
  if (job.input === undefined) return start;
  // Validate the input in the form in which the handler will receive it, after encoding and decoding.
  const received = readJobValue(start.value.json, start.value.packed);
  const filtered = await filterValue(job.input, received, `the input of ${job.name}`);
  return filtered === received ? start : { ...start, value: inputToJobValue(filtered) };
}

/** When a run is due, or `undefined` if it may begin now. */
export function findDueAtMs({ delayMs, at }: Resolved<typeof timeFields>, nowMs: number): number | undefined {
  if (delayMs !== undefined && at !== undefined) {
    throw new ClusterError('invalid-options', 'give delay or at, not both');
  }
  const dueAtMs = at ?? nowMs + (delayMs ?? 0);
  return dueAtMs > nowMs ? dueAtMs : undefined;
}

export function checkRunId(id: string): void {
  checkName('the id of a run', id, 128);
}

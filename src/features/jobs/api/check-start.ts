import { optionError, withoutUndefined } from '../../../base/option-checks.ts';
import { type JobContract, toContract } from '../define-job.ts';
import { readJobValue } from '../job-values.ts';
import type { JobStart } from '../options.ts';
import { readRunStart } from '../run-start.ts';

/**
 * Rejects as `start` would, for a caller that starts the run later. Resolves with the run to pass to `start` then: its
 * input is filtered, and its delay has become `at` in milliseconds. It cannot know whether the job can get the stream
 * that an input of more than 16 KiB needs.
 */
export async function checkStart(job: string | JobContract, run: JobStart, nowWallMs: number): Promise<JobStart> {
  const { id, value, dueAtMs: at, priority, reuseId } = await readRunStart(toContract(job), run, nowWallMs);
  if (reuseId) throw optionError('reuseId', 'leave it out, because the id must prevent a repeated start', reuseId);
  return { id, ...withoutUndefined({ input: readJobValue(value.json, value.packed), at, priority }) };
}

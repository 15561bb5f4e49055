import { toErrorRecord } from '../../base/error-record.ts';
import { findRequestedRetry } from '../../features/jobs/api/job-errors.ts';

/** The fields of a `work/settle` entry that describe a thrown value beyond its message. */
export function toFailureFields(thrown: unknown): Readonly<Record<string, unknown>> {
  const { message: _message, ...exception } = toErrorRecord(thrown);
  const retry = findRequestedRetry(thrown);
  if (retry === undefined) return { exception };
  if (retry === false) return { exception, retry };
  return 'atMs' in retry
    ? { exception, retryAtMs: Math.max(0, retry.atMs) }
    : { exception, retryDelayMs: retry.delayMs };
}

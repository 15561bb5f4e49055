import { toErrorRecord } from '../../base/error-record.ts';
import type { SettleEntry } from './options.ts';

/**
 * Rebuilds what the handler of an HTTP worker has thrown, so that a job or a consumer treats it like the error of a
 * local handler. It has the worker's stack or none, because this node's would mislead.
 */
export function toReportedError({ error, exception, retry, retryDelayMs, retryAtMs }: SettleEntry): Error {
  const { stack, ...record } = toErrorRecord({ ...exception, message: error });
  const time = retryDelayMs === undefined ? { atMs: retryAtMs } : { delayMs: retryDelayMs };
  // `jobRetry` is the field by which a job recognizes `UnrecoverableError` and `RetryLaterError`.
  return Object.assign(new Error(record.message), record, { stack, jobRetry: retry === false ? false : time });
}

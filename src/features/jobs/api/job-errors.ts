/**
 * The errors with which the handler of a job overrides the job's retry policy. They are recognized by a field and not
 * by their class, because a program may load this package twice.
 */
import { ClusterError, readField } from '../../../base/errors.ts';
import type { Given } from '../../../config/field.ts';
import { data } from '../../../config/kinds.ts';
import { methodOptions } from '../../../config/method-options.ts';
import { timeFields } from '../options.ts';

/** When a run is tried again: after a delay, or at a time in milliseconds since 1970. */
export type RetryTime = { readonly delayMs: number } | { readonly atMs: number };

const retryLaterOptions = methodOptions({
  ...timeFields.shape,
  /** The error that has made the run wait. */
  cause: data(),
});

/** Thrown by the handler of a job, it fails the run even if attempts are left. */
export class UnrecoverableError extends Error {
  override readonly name: string = 'UnrecoverableError';
  /** @internal */
  readonly jobRetry = false as const;
}

/**
 * Thrown by the handler of a job, it makes the run wait until `delay` or `at`, and uses no attempt. The constructor
 * throws `invalid-options` unless it gets exactly one valid time.
 *
 * @example
 * throw new RetryLaterError('rate limited', { delay: '30s' });
 */
export class RetryLaterError extends Error {
  override readonly name: string = 'RetryLaterError';
  /** @internal */
  readonly jobRetry: RetryTime;

  constructor(message: string, options: Given<typeof retryLaterOptions>) {
    const { delayMs, at, cause } = retryLaterOptions.read('RetryLaterError', options);
    super(message, cause === undefined ? undefined : { cause });
    this.jobRetry = toRetryTime(delayMs, at);
  }
}

/** The retry that a thrown value requests: `false` for none, and `undefined` if the job's policy applies. */
export function findRequestedRetry(thrown: unknown): RetryTime | false | undefined {
  const retry = readField(thrown, 'jobRetry');
  const [delayMs, atMs] = [readField(retry, 'delayMs'), readField(retry, 'atMs')];
  if (typeof delayMs === 'number') return { delayMs: Math.ceil(delayMs) };
  if (typeof atMs === 'number') return { atMs: Math.ceil(atMs) };
  return retry === false ? false : undefined;
}

function toRetryTime(delayMs: number | undefined, atMs: number | undefined): RetryTime {
  if (delayMs !== undefined && atMs === undefined) return { delayMs };
  if (atMs !== undefined && delayMs === undefined) return { atMs };
  throw new ClusterError('invalid-options', 'give RetryLaterError either delay or at');
}

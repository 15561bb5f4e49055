/**
 * The errors with which the handler of a job overrides the job's retry policy. They are recognized by a field and not
 * by their class, because a program may load this package twice.
 */
import { type ErrorContext, readField } from '../../../base/errors.ts';
import { checkOptionNames, optionError } from '../../../base/option-checks.ts';
import { findGivenMs } from '../../../config/given-time.ts';
import type { JobTime } from '../options.ts';

/** When a run is tried again: after a delay, or at a time in milliseconds since 1970. */
export type RetryTime = { readonly delayMs: number } | { readonly atMs: number };

/** The same bounds as those of `start`: ten years, and the latest time that a `Date` can represent. */
const [delayMsMax, timeMsMax] = [3650 * 86_400_000, 8.64e15];
const optionNames = new Set(['delay', 'delayMs', 'at', 'cause']);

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

  constructor(message: string, options: JobTime & Pick<ErrorContext, 'cause'>) {
    checkOptionNames(options, optionNames, 'RetryLaterError');
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.jobRetry = toRetryTime(options);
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

function toRetryTime(time: JobTime): RetryTime {
  const delayMs = findGivenMs('delay', time.delay, time.delayMs);
  if ((delayMs === undefined) === (time.at === undefined)) {
    throw optionError('delay', 'give either delay or at', delayMs);
  }
  if (delayMs !== undefined) {
    if (typeof delayMs === 'number' && delayMs >= 0 && delayMs <= delayMsMax) return { delayMs };
    throw optionError('delay', 'give a time from 0 to 3650d', delayMs);
  }
  const atMs = Number(time.at);
  if (Math.abs(atMs) <= timeMsMax) return { atMs };
  throw optionError('at', 'give a Date, or milliseconds since 1970', time.at);
}

import { retriedByCaller } from '../../cluster/rpc/machine/retry-policy.ts';
import type { Clock } from '../../base/clock.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { isTransient } from '../../base/failures.ts';
import { retry, type RetryPlan } from '../../base/time/retry.ts';
import { endsInTime } from '../../base/time/waiting.ts';
import type { Wire, WireInput, WireOutput } from '../../host/operations/wire.ts';

/**
 * Access to the files service, for a program or a CLI command. A `wire` is the typed descriptor of one of its methods.
 */
export interface FilesCaller {
  readonly call: <W extends Wire>(
    wire: W,
    input: WireInput<W>,
    options: { readonly timeoutMs: number; readonly signal?: AbortSignal },
  ) => Promise<WireOutput<W>>;
  readonly clock: Clock;
  readonly signal?: AbortSignal | undefined;
  /** Called with the error of an attempt that will be retried. */
  readonly onRetry?: (error: unknown) => void;
}

/** Time for which calls are retried. It is longer than a failover of a stream and of the registry. */
const retryWindowMs = 30_000;
/** Call options that tell the RPC layer that this file retries such errors itself. */
const withoutRpcRetries = { [retriedByCaller]: isRetryable };
const backoff = { backoffMs: 100, backoffMaxMs: 2000 };

/**
 * Whether the same call may succeed later. An error whose `details` is `absent` means that no node serves files, and is
 * not retried.
 */
export function isRetryable(error: unknown): boolean {
  return readField(error, 'details') !== 'absent' && isTransient(error);
}

/** Retries idempotent work through a failover: until `endMs`, or for 30 s after the first failure. */
export function retryThroughFailover<Result>(
  { clock, signal, onRetry }: Pick<FilesCaller, 'clock' | 'signal' | 'onRetry'>,
  work: () => Promise<Result>,
  endMs?: number,
): Promise<Result> {
  let untilMs = endMs;
  const plan: RetryPlan = {
    budget: 'files',
    pause: backoff,
    isIdempotent: true,
    untilMs: () => (untilMs ??= clock.now() + retryWindowMs),
    // `unknown` means that the attempt may have run, so it is retried only because it is idempotent. `final` is not
    // retried.
    classify: (error) => (isRetryable(error) ? 'unknown' : 'final'),
    onRetry,
  };
  return retry(clock, plan, () => {
    if (signal?.aborted === true) {
      throw new ClusterError('cancelled', 'the transfer was aborted', { cause: signal.reason });
    }
    return work();
  });
}

/** Calls a method, and retries it with `retryThroughFailover`. */
export function callWithRetry<W extends Wire>(
  caller: FilesCaller,
  wire: W,
  input: WireInput<W>,
  timeoutMs = 60_000,
): Promise<WireOutput<W>> {
  const { signal } = caller;
  return retryThroughFailover(caller, () =>
    caller.call(wire, input, { ...withoutRpcRetries, timeoutMs, ...(signal && { signal }) }),
  );
}

/**
 * Like `callWithRetry`, for a method that transfers no file bytes. All attempts together may take 30 s, after which it
 * rejects with the last error.
 */
export function callWithDeadline<W extends Wire>(
  caller: FilesCaller,
  wire: W,
  input: WireInput<W>,
): Promise<WireOutput<W>> {
  const { clock, signal } = caller;
  const endMs = clock.now() + retryWindowMs;
  let failure: unknown = new ClusterError(
    'deadline-exceeded',
    'the store of files has not responded in 30 s: see scalebus status',
  );
  const attempt = async (): Promise<WireOutput<W>> => {
    if (clock.now() >= endMs) throw failure;
    // The call's own timeout is later than `endMs`, so that it does not hide the real cause.
    const response = caller.call(wire, input, {
      ...withoutRpcRetries,
      timeoutMs: 2 * retryWindowMs,
      ...(signal && { signal }),
    });
    if (!(await endsInTime(clock, Math.max(0, endMs - clock.now()), Promise.allSettled([response])))) throw failure;
    return response;
  };
  const onRetry = (error: unknown): void => {
    failure = error;
    caller.onRetry?.(error);
  };
  return retryThroughFailover({ clock, signal, onRetry }, attempt, endMs);
}

import { retriedByCaller } from '../../cluster/rpc/machine/retry-policy.js';
import type { Clock } from '../../base/clock.js';
import { ClusterError, readField } from '../../base/errors.js';
import { isTransient } from '../../base/failures.js';
import { retry, type RetryPlan } from '../../base/time/retry.js';
import { endsInTime } from '../../base/time/waiting.js';
import type { Wire, WireInput, WireOutput } from '../../host/operations/wire.js';

/** How a program or a command reaches the service of files. */
export interface FilesCaller {
  readonly call: <W extends Wire>(
    wire: W,
    input: WireInput<W>,
    options: { readonly timeoutMs: number; readonly signal?: AbortSignal },
  ) => Promise<WireOutput<W>>;
  readonly clock: Clock;
  readonly signal?: AbortSignal | undefined;
  /** Gets the error of an attempt that is repeated. */
  readonly onRetry?: (error: unknown) => void;
}

/** Longer than a stream and the registry need to replace a dead node. */
const patienceMs = 30_000;
const once = { [retriedByCaller]: canPass };
const backoff = { backoffMs: 100, backoffMaxMs: 2000 };

/** Says whether the same call may succeed later. */
export function canPass(error: unknown): boolean {
  return readField(error, 'details') !== 'absent' && isTransient(error);
}

/** Runs work that may run twice, and again while the cluster replaces a node: until `endMs`, or for 30 s after the first failure. */
export function repeatWhileAway<Result>(
  { clock, signal, onRetry }: Pick<FilesCaller, 'clock' | 'signal' | 'onRetry'>,
  work: () => Promise<Result>,
  endMs?: number,
): Promise<Result> {
  let untilMs = endMs;
  const plan: RetryPlan = {
    budget: 'files',
    pause: backoff,
    isIdempotent: true,
    untilMs: () => (untilMs ??= clock.now() + patienceMs),
    classify: (error) => (canPass(error) ? 'unknown' : 'final'),
    onRetry,
  };
  return retry(clock, plan, () => {
    if (signal?.aborted === true) {
      throw new ClusterError('cancelled', 'the transfer was aborted', { cause: signal.reason });
    }
    return work();
  });
}

/** Calls a method with `repeatWhileAway`. */
export function persist<W extends Wire>(
  caller: FilesCaller,
  wire: W,
  input: WireInput<W>,
  timeoutMs = 60_000,
): Promise<WireOutput<W>> {
  const { signal } = caller;
  return repeatWhileAway(caller, () => caller.call(wire, input, { ...once, timeoutMs, ...(signal && { signal }) }));
}

/** Like `persist`, for a method that moves no bytes. All attempts together have 30 s, and then the last error that a node gave counts. */
export function persistBriefly<W extends Wire>(
  caller: FilesCaller,
  wire: W,
  input: WireInput<W>,
): Promise<WireOutput<W>> {
  const { clock, signal } = caller;
  const endMs = clock.now() + patienceMs;
  let failure: unknown = new ClusterError(
    'deadline-exceeded',
    'the store of files has not answered in 30 s: see scalebus status',
  );
  const attempt = async (): Promise<WireOutput<W>> => {
    if (clock.now() >= endMs) throw failure;
    // The timeout of the call comes after `endMs`, so that it does not hide the cause.
    const answer = caller.call(wire, input, { ...once, timeoutMs: 2 * patienceMs, ...(signal && { signal }) });
    if (!(await endsInTime(clock, Math.max(0, endMs - clock.now()), Promise.allSettled([answer])))) throw failure;
    return answer;
  };
  const onRetry = (error: unknown): void => {
    failure = error;
    caller.onRetry?.(error);
  };
  return repeatWhileAway({ clock, signal, onRetry }, attempt, endMs);
}

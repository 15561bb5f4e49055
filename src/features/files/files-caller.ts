import type { Clock } from '../../core/clock.js';
import { ClusterError, readField } from '../../core/errors.js';
import { retryDelayMs } from '../../core/time/backoff.js';
import { sleep } from '../../core/time/waiting.js';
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
}

/** Longer than a stream and the registry need to replace a dead node. */
const patienceMs = 30_000;
const backoff = { backoffMs: 100, backoffMaxMs: 2000 };

const passingCodes: ReadonlySet<unknown> = new Set([
  'unavailable',
  'no-responders',
  'not-executed',
  'link-lost',
  'deadline-exceeded',
  'quorum-lost',
  'overloaded',
]);

/** Says whether the same call may succeed later. */
export function canPass(error: unknown): boolean {
  if (readField(error, 'details') === 'absent') return false;
  const code = readField(error, 'code');
  return passingCodes.has(code) || (code === 'stopped' && readField(error, 'node') !== undefined);
}

/** Runs work that may run twice, and again while the cluster replaces a node. */
export async function repeatWhileAway<Result>(
  { clock, signal }: Pick<FilesCaller, 'clock' | 'signal'>,
  work: () => Promise<Result>,
): Promise<Result> {
  let untilMs: number | undefined;
  for (let pauses = 0; ; pauses += 1) {
    if (signal?.aborted === true) {
      throw new ClusterError('cancelled', 'the transfer was aborted', { cause: signal.reason });
    }
    try {
      return await work();
    } catch (error) {
      untilMs ??= clock.now() + patienceMs;
      if (!canPass(error) || clock.now() >= untilMs) throw error;
    }
    await sleep(clock, retryDelayMs(backoff, pauses));
  }
}

/** Calls a method with `repeatWhileAway`. */
export function persist<W extends Wire>(
  caller: FilesCaller,
  wire: W,
  input: WireInput<W>,
  timeoutMs = 60_000,
): Promise<WireOutput<W>> {
  const { signal } = caller;
  return repeatWhileAway(caller, () => caller.call(wire, input, { timeoutMs, ...(signal && { signal }) }));
}

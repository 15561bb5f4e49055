import { after, type Clock } from '../../../base/clock.js';
import { ClusterError, errorText, withoutCode } from '../../../base/errors.js';
import { within } from '../../../base/time/waiting.js';
import type { RegistryCommit, RegistryContext } from '../api/registry-backend.js';

/** The error of a call that surely had no effect. */
export function unavailable(store: string, cause: unknown): ClusterError {
  return new ClusterError('unavailable', `${store}: ${withoutCode(errorText(cause))}`, { cause });
}

/** The error of a call whose result is unknown. */
export function resultUnknown(store: string, cause: unknown): ClusterError {
  return new ClusterError('link-lost', `${store}: ${withoutCode(errorText(cause))}`, { cause });
}

/** A server that hangs closes no connection. The error has no code, because only the caller knows whether the call may have run. */
export function awaitStore<T>(clock: Clock, timeoutMs: number, answer: Promise<T>): Promise<T> {
  return within(clock, timeoutMs, answer, () => new Error(`no answer within ${timeoutMs} ms`));
}

/** Repeats background work with pauses between. Returns a function that stops it. */
export function repeatEvery(
  { clock, logger }: RegistryContext,
  pauseMs: number,
  work: () => Promise<void>,
): () => void {
  let isStopped = false;
  const run = (): void => {
    if (isStopped) return;
    void work()
      // The state of the session reports an outage.
      .catch((error: unknown) => logger.debug('the registry was not reached', { error }))
      .then(() => clock.setTimer(after(clock.now(), pauseMs), run));
  };
  clock.afterTurn(run);
  return () => void (isStopped = true);
}

/** An estimate of the bytes of a commit. */
export function commitSize({ writes, conditions = [] }: RegistryCommit): number {
  const sizes = [...writes, ...conditions].map((item) => item.path.length + ('value' in item ? item.value.length : 0));
  return sizes.reduce((sum, size) => sum + size + 100, 100);
}

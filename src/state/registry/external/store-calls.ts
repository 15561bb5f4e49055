/** Helpers for the backends that keep the registry in an external store: etcd, ZooKeeper or an SQL database. */
import { after, type Clock } from '../../../base/clock.ts';
import { ClusterError, errorText, withoutCode } from '../../../base/errors.ts';
import { within } from '../../../base/time/waiting.ts';
import type { RegistryCommit, RegistryContext } from '../api/registry-backend.ts';

/** The error for a call that certainly had no effect. */
export function unavailable(store: string, cause: unknown): ClusterError {
  return new ClusterError('unavailable', `${store}: ${withoutCode(errorText(cause))}`, { cause });
}

/** The error for a call that may or may not have taken effect. */
export function resultUnknown(store: string, cause: unknown): ClusterError {
  return new ClusterError('link-lost', `${store}: ${withoutCode(errorText(cause))}`, { cause });
}

/**
 * Applies a timeout to a store call, because a hung server does not close its connections. The timeout error has no
 * code, because only the caller knows whether the call may have run.
 */
export function awaitStore<T>(clock: Clock, timeoutMs: number, response: Promise<T>): Promise<T> {
  return within(clock, timeoutMs, response, () => new Error(`no answer within ${timeoutMs} ms`));
}

/** Runs `work` repeatedly, with `pauseMs` between runs. Returns a function that stops it. */
export function repeatEvery(
  { clock, logger }: RegistryContext,
  pauseMs: number,
  work: () => Promise<void>,
): () => void {
  let isStopped = false;
  const run = (): void => {
    if (isStopped) return;
    void work()
      // Debug level is enough, because the session state already reports an outage.
      .catch((error: unknown) => logger.debug('the registry was not reached', { error }))
      .then(() => clock.setTimer(after(clock.now(), pauseMs), run));
  };
  clock.afterTurn(run);
  return () => void (isStopped = true);
}

/** Estimates the size of a commit in bytes. */
export function commitSize({ writes, conditions = [] }: RegistryCommit): number {
  const sizes = [...writes, ...conditions].map((item) => item.path.length + ('value' in item ? item.value.length : 0));
  return sizes.reduce((sum, size) => sum + size + 100, 100);
}

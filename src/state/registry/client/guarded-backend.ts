import { ClusterError } from '../../../base/errors.ts';
import { within } from '../../../base/time/waiting.ts';
import type { RegistryBackend, RegistryContext } from '../api/registry-backend.ts';
import { checkCommit, checkPath, checkRoot } from '../api/registry-checks.ts';

/**
 * Wraps a back end to check the input of each call, give it a deadline, and refuse calls after `close`, so that no back
 * end has to.
 */
export function guardBackend(backend: RegistryBackend, { clock, timeoutMs }: RegistryContext): RegistryBackend {
  let isClosed = false;
  const call = async <T>(run: () => Promise<T>): Promise<T> => {
    if (isClosed) throw new ClusterError('stopped', 'the node has stopped', { ran: false });
    return within(clock, timeoutMs, run(), 'the registry did not answer');
  };
  return {
    get: (path, stale) =>
      call(() => {
        checkPath(path);
        return backend.get(path, stale);
      }),
    list: (path, stale) =>
      call(async () => {
        checkRoot(path);
        const { revision, entries } = await backend.list(path, stale);
        return { revision, entries: entries.toSorted((left, right) => (left.path < right.path ? -1 : 1)) };
      }),
    commit: (commit, listPath) =>
      call(() => {
        checkCommit(commit);
        return backend.commit(commit, listPath);
      }),
    follow: (path, afterRevision, follower) => backend.follow(path, afterRevision, follower),
    openSession: (sessionMs) => call(() => backend.openSession(sessionMs)),
    renewSession: (id) => call(() => backend.renewSession(id)),
    closeSession: (id) => call(() => backend.closeSession(id)),
    close: () => {
      const closing = call(() => backend.close());
      isClosed = true;
      return closing;
    },
  };
}

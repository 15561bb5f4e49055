import type { SessionInfo } from '../../src/console/access/session-handlers.ts';
import { address } from './addresses.ts';
import { useApi } from './api.ts';
import { listProblems, type Problem } from './list-problems.ts';
import { canRead } from './session.ts';

const everyMs = 10_000;

/**
 * Polls for problems that can exist while all nodes respond: failed resources, warnings about stored data, and
 * disconnected bridges.
 */
export function useModuleProblems(session: SessionInfo): readonly Problem[] {
  // Passing a `revision` of the configuration keeps the response small, because each node then lists only the resources
  // that are not ready. It also makes each node wait until it has applied that revision, so pass 0, which needs no
  // wait.
  const reports = useApi(
    canRead(session, 'resources') ? address('resources/status', { revision: 0 }) : undefined,
    everyMs,
  );
  const bridges = useApi(canRead(session, 'bridges') ? address('bridges') : undefined, everyMs);
  return listProblems(reports.data ?? [], bridges.data ?? []);
}

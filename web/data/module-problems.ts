import type { SessionInfo } from '../../src/console/access/session-handlers.js';
import { address } from './addresses.js';
import { useApi } from './api.js';
import { listProblems, type Problem } from './list-problems.js';
import { canRead } from './session.js';

const everyMs = 10_000;

/**
 * Polls for problems that can exist while all nodes respond: failed resources, warnings about stored data, and
 * disconnected bridges.
 */
export function useModuleProblems(session: SessionInfo): readonly Problem[] {
  // With a `revision`, the nodes list only the resources that are not ready. Every node has reached revision 0, so none
  // waits.
  const reports = useApi(
    canRead(session, 'resources') ? address('resources/status', { revision: 0 }) : undefined,
    everyMs,
  );
  const bridges = useApi(canRead(session, 'bridges') ? address('bridges') : undefined, everyMs);
  return listProblems(reports.data ?? [], bridges.data ?? []);
}

import type { SessionInfo } from '../../src/console/access/session-answers.js';
import { address } from './addresses.js';
import { useApi } from './api.js';
import { listProblems, type Problem } from './list-problems.js';
import { canRead } from './session.js';

const everyMs = 10_000;

/** What is wrong although all nodes answer: resources that have failed, warnings about stored data, and bridges without a server. */
export function useModuleProblems(session: SessionInfo): readonly Problem[] {
  const reports = useApi(
    canRead(session, 'resources') ? address('resources/status', { revision: 0 }) : undefined,
    everyMs,
  );
  const bridges = useApi(canRead(session, 'bridges') ? address('bridges') : undefined, everyMs);
  return listProblems(reports.data ?? [], bridges.data ?? []);
}

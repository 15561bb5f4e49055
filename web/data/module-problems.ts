import type { SessionInfo } from '../../src/console/access/session-answers.js';
import { address } from './addresses.js';
import { useApi } from './api.js';
import { canRead, canReadStatus } from './session.js';

/** Something that needs a look, and the view that shows more. */
export interface Problem {
  readonly tone: 'bad' | 'warn';
  readonly text: string;
  readonly view?: string;
}

const everyMs = 10_000;

/** What is wrong although all nodes answer: resources that have failed, concerns about stored data, and bridges without a server. */
export function useModuleProblems(session: SessionInfo): readonly Problem[] {
  const reports = useApi(canReadStatus(session) ? address('resources/status', { revision: 0 }) : undefined, everyMs);
  const bridges = useApi(canRead(session, 'bridges') ? address('bridges') : undefined, everyMs);
  return [
    ...(reports.data ?? []).flatMap(({ node, resources }) =>
      resources
        .filter(({ state }) => state === 'failed')
        .map(({ id, running, reason = '' }): Problem => {
          const text = running === true ? `${id} is not ready on ${node}: ${reason}` : `${id} has failed on ${node}.`;
          return { tone: 'bad', text, view: 'resources' };
        }),
    ),
    ...(reports.data ?? []).flatMap(({ node, concerns = [] }) =>
      concerns.map(({ kind, subject, message, remedy }): Problem => ({
        tone: kind === 'at-risk' ? 'warn' : 'bad',
        text: `${node}, ${subject}: ${message} (${remedy})`,
      })),
    ),
    ...(bridges.data ?? [])
      // A bridge that makes its first attempt has no problem yet.
      .filter(
        ({ state, parts }) =>
          state === 'away' ||
          (state === 'connecting' && parts.some(({ servers }) => servers.some(({ failures }) => failures > 0))),
      )
      .map(({ name }): Problem => ({ tone: 'warn', text: `The bridge ${name} is not connected.`, view: 'bridges' })),
  ];
}

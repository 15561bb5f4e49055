import type { BridgeInfo } from '../../src/features/bridges/api.ts';
import type { Concern, HealthFinding, Notice } from '../../src/host/node-health.ts';

/** A problem that needs attention, and the view that shows its details. */
export interface Problem {
  readonly tone: 'bad' | 'warn';
  readonly text: string;
  readonly view?: string;
}

/**
 * The status of one node: its resources (configuration documents, such as rules), its warnings about stored data
 * (`concerns`), its notices, and the state of its own components (`parts`).
 */
interface NodeStatus {
  readonly node: string;
  readonly resources: readonly {
    readonly id: string;
    readonly state: string;
    readonly running?: boolean;
    readonly reason?: string;
  }[];
  readonly concerns?: readonly Concern[];
  readonly notices?: readonly Notice[];
  readonly parts?: readonly { readonly name: string; readonly state: string; readonly reason?: string }[];
}

/**
 * A problem, and the name of the bridge if the problem is that a bridge cannot deliver messages to its external server.
 * The name is used to remove duplicates.
 */
type ProblemWithBridge = readonly [problem: Problem, bridge: string | undefined];

/**
 * Builds the web console's list of problems from the status of each node and of the bridges: failed resources,
 * warnings, notices and disconnected bridges. A bridge that cannot write can appear in several of these sources, and is
 * listed only once.
 */
export function listProblems(
  statuses: readonly NodeStatus[],
  bridges: readonly Pick<BridgeInfo, 'name' | 'state' | 'parts'>[],
): readonly Problem[] {
  const found = [
    ...statuses.flatMap(({ node, resources }) =>
      resources
        .filter(({ state }) => state === 'failed')
        .map(({ id, running, reason = '' }): ProblemWithBridge => {
          // A resource that has failed but is still `running` has started without becoming ready, such as a bridge that
          // cannot write.
          if (running !== true) {
            return [{ tone: 'bad', text: `${id} has failed on ${node}.`, view: 'resources' }, undefined];
          }
          const text = `${id} is not ready on ${node}: ${reason}`;
          return [{ tone: 'bad', text, view: 'resources' }, /^bridge\/(.+)/.exec(id)?.[1]];
        }),
    ),
    ...statuses.flatMap(({ node, parts: components = [] }) =>
      components
        .filter(({ state }) => state === 'failed')
        .map(({ name, reason = '' }): ProblemWithBridge => [
          { tone: 'bad', text: `${name} has failed on ${node}: ${reason}` },
          undefined,
        ]),
    ),
    ...mergeWarnings(statuses).map(({ nodes, warning: { kind, subject, message, remedy } }): ProblemWithBridge => [
      {
        tone: kind === 'at-risk' || kind === 'notice' ? 'warn' : 'bad',
        text: `${nodes.join(' and ')}, ${subject}: ${message} (${remedy})`,
      },
      // When one queue of a bridge has stopped, the subject of the warning is `bridge <name>, part <queue>`.
      kind === 'stopped' ? /^bridge (.+), part /.exec(subject)?.[1] : undefined,
    ]),
    ...bridges
      // A bridge buffers its messages in several queues, and is `away` if no node can send from one of them. A bridge
      // that is `connecting` is only a problem once an attempt has failed.
      .filter(
        ({ state, parts: queues }) =>
          state === 'away' ||
          (state === 'connecting' && queues.some(({ servers }) => servers.some(({ failures }) => failures > 0))),
      )
      .map(({ name }): ProblemWithBridge => [
        { tone: 'warn', text: `The bridge ${name} is not connected.`, view: 'bridges' },
        name,
      ]),
  ];
  return found
    .filter(([, bridge], index) => bridge === undefined || found.findIndex(([, other]) => other === bridge) === index)
    .map(([problem]) => problem);
}

/** Merges identical warnings of several nodes, such as a rule that fails on all of them. */
function mergeWarnings(statuses: readonly NodeStatus[]): readonly { nodes: string[]; warning: HealthFinding }[] {
  const merged = new Map<string, { nodes: string[]; warning: HealthFinding }>();
  for (const { node, concerns = [], notices = [] } of statuses) {
    for (const warning of [...concerns, ...Array.from(notices, (one) => ({ ...one, kind: 'notice' as const }))]) {
      const key = [warning.kind, warning.subject, warning.message, warning.remedy].join('\n');
      merged.set(key, { nodes: [...(merged.get(key)?.nodes ?? []), node], warning });
    }
  }
  return [...merged.values()];
}

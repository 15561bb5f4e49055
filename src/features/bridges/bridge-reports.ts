import { initialProgress } from './machine/progress.ts';
import type { BridgeInfo, BridgePartInfo, BridgeState } from './api.ts';

/**
 * The status of a bridge as one node sees it. A bridge consists of parts, each a queue with its connection, and `parts`
 * has only those that run on this node.
 */
export interface NodeReport extends Omit<BridgeInfo, 'state' | 'ready' | 'trouble' | 'counters'> {
  /** The configured number of parts. */
  readonly count: number;
}

/** Creates the zeroed counters of a bridge that starts on a node. */
export function createNodeCounters(): Pick<BridgeInfo, 'intake' | 'received'> {
  return {
    intake: { arriving: 0, filtered: 0, looped: 0, missed: 0 },
    received: { published: 0, unheard: 0, filtered: 0, looped: 0, repeated: 0, dead: 0 },
  };
}

const worstFirst: readonly BridgeState[] = ['away', 'connecting', 'paused', 'backup', 'connected'];

/** True if a part is connected, to its first server or a backup, and has no write error (`trouble`). */
export function isReady({ state, trouble }: BridgePartInfo): boolean {
  return (state === 'connected' || state === 'backup') && trouble === undefined;
}

/**
 * Combines the reports of all nodes into the status of the whole bridge. The state is `away` if a part is in no report,
 * which means that no node is sending from its queue.
 */
export function joinReports(name: string, reports: readonly NodeReport[]): BridgeInfo {
  const [first = { ...createNodeCounters(), type: 'unknown', count: 1 }, ...others] = reports;
  const parts = reports.flatMap((report) => report.parts).toSorted((left, right) => left.part - right.part);
  const present = new Set(parts.map(({ part }) => part).filter((part) => part < first.count));
  const worst = worstFirst.find((state) => parts.some((part) => part.state === state));
  const counters = parts.map((part) => part.counters);
  const state = worst === undefined || present.size < first.count ? 'away' : worst;
  const writeError = parts.find((part) => part.trouble !== undefined)?.trouble;
  return {
    name,
    type: first.type,
    state,
    ready: state !== 'away' && parts.every(isReady),
    ...(writeError === undefined ? {} : { trouble: writeError }),
    counters: {
      ...addUp({ taken: 0, delivered: 0, waiting: 0, inFlight: 0, repeated: 0 }, counters),
      dropped: addUp(
        initialProgress.dropped,
        counters.map(({ dropped }) => dropped),
      ),
    },
    intake: addUp(
      first.intake,
      others.map(({ intake }) => intake),
    ),
    received: addUp(
      first.received,
      others.map(({ received }) => received),
    ),
    parts,
  };
}

function addUp<Name extends string>(
  first: Record<Name, number>,
  others: readonly Record<NoInfer<Name>, number>[],
): Record<Name, number> {
  const sum: Record<Name, number> = { ...first };
  for (const other of others) for (const name in sum) sum[name] += other[name];
  return sum;
}

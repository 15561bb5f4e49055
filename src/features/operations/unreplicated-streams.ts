import type { StreamInfo } from '../../state/streams/api.js';
import type { NodeCondition } from './operations-contract.js';

/** Describes each replicated stream or partition that only its leader has in full. */
export function findUnreplicated(leader: string, streams: readonly StreamInfo[]): readonly string[] {
  return streams
    .flatMap((stream) => stream.partitions ?? stream)
    .filter(({ home, copy, definition: { copies = 1 } }) => home === leader && copies > 1 && copy === undefined)
    .map(describeUnreplicated);
}

/**
 * Describes a stream without an in-sync replica. The wording must not change: nodes of 0.2.0 send the same string, and
 * `fetchCondition` recognizes their false reports by it.
 */
export function describeUnreplicated({ name }: StreamInfo): string {
  return `stream ${name} lacks an in-sync replica`;
}

/**
 * The nodes that must not stop, because they are the only two in-sync replicas of a stream whose third can still be
 * created on a `healthy` node. Without either, a single disk would have the records, and a strict stream would give no
 * receipts. The lagging node may stop, because that may be the way to repair it.
 */
export function findNeededReplicas(
  leader: string,
  streams: readonly StreamInfo[],
  healthy: readonly string[],
): NonNullable<NodeCondition['needed']> {
  return streams
    .flatMap((stream) => stream.partitions ?? stream)
    .flatMap(({ name, home, copyNodes = [] }) => {
      const replicas = [home, ...copyNodes];
      if (home !== leader || replicas.length !== 2 || healthy.every((node) => replicas.includes(node))) return [];
      return replicas.map((node) => ({ node, reason: `stream ${name} has only 2 of its 3 replicas in sync` }));
    });
}

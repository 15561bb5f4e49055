import type { NodeCondition } from '../../host/operations-service/operations-contract.js';
import type { StreamInfo } from '../../state/streams/api.js';

/**
 * Finds the nodes that must not stop. These are the two in-sync replicas of a stream that `leader` leads, if a
 * `healthy` node could still become its third. If either stopped, a single disk would have the records, and a strict
 * stream would confirm no writes. The lagging third node may stop, because that may be the way to repair it.
 */
export function findNeededReplicas(
  leader: string,
  streams: readonly StreamInfo[],
  healthy: readonly string[],
): NonNullable<NodeCondition['needed']> {
  return (
    streams
      .flatMap((stream) => stream.partitions ?? stream)
      // `home` is the leader of a stream, and `copyNodes` are its in-sync followers.
      .flatMap(({ name, home, copyNodes = [] }) => {
        const replicas = [home, ...copyNodes];
        if (home !== leader || replicas.length !== 2 || healthy.every((node) => replicas.includes(node))) return [];
        return replicas.map((node) => ({ node, reason: `stream ${name} has only 2 of its 3 replicas in sync` }));
      })
  );
}

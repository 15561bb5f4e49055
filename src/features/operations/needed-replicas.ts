import type { NodeCondition } from '../../host/operations-service/operations-contract.ts';
import type { StreamInfo } from '../../state/streams/api.ts';

/**
 * Finds the nodes that must not be drained now, with the reason for each. `leader` is the local node, and only the
 * streams that it leads are checked.
 *
 * A stream blocks a drain if it has only two in-sync replicas, although one of the `healthy` nodes could become its
 * third. If either of the two stopped, a single disk would have the records, and a strict stream, which needs a
 * majority of its replicas, would confirm no writes. The node that lags behind may still stop, because a restart may be
 * the way to repair it.
 */
export function findNeededReplicas(
  leader: string,
  streams: readonly StreamInfo[],
  healthy: readonly string[],
): NonNullable<NodeCondition['needed']> {
  return streams
    .flatMap((stream) => stream.partitions ?? stream)
    // `home` is the leader of a stream, and `copyNodes` are its in-sync followers.
    .flatMap(({ name, home, copyNodes = [] }) => {
      const replicas = [home, ...copyNodes];
      if (home !== leader || replicas.length !== 2 || healthy.every((node) => replicas.includes(node))) return [];
      return replicas.map((node) => ({ node, reason: `stream ${name} has only 2 of its 3 replicas in sync` }));
    });
}

import { outsideCalls } from '../../../cluster/rpc/call-scope.ts';
import type { ServiceClient } from '../../../cluster/rpc/service-types.ts';
import { within } from '../../../base/time/waiting.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import type { DiskHeadroom } from '../../../io/storage/disk-watch.ts';
import type { HistoryStreams } from './history-streams.ts';
import type { leaderContract } from './leader-contract.ts';
import type { NodeHeadroom } from './machine/disk-headroom.ts';

const responseTimeoutMs = 2000;

/**
 * Fetches the free disk space of the nodes that have a history's streams. An unreachable node is omitted, so that it
 * does not block compaction.
 */
export async function readHeadrooms(
  host: FeatureHost,
  streams: HistoryStreams,
  client: ServiceClient<typeof leaderContract.methods>,
): Promise<readonly NodeHeadroom[]> {
  const { clock, logger } = host.environment;
  const { history } = streams;
  const fetchHeadroom = async (node: string): Promise<DiskHeadroom | undefined> => {
    if (node === host.name) return host.storage?.readHeadroom?.();
    // Detach from the current RPC call, because the work outlives the `compact` call that started it.
    return outsideCalls(() =>
      client.readRoom(undefined, { node, instanceId: streams.id, timeoutMs: responseTimeoutMs }),
    );
  };
  const headrooms = streams.findReplicas().map(async (node) => {
    try {
      const headroom = await within(
        clock,
        responseTimeoutMs,
        fetchHeadroom(node),
        `the disk of node ${node} does not answer`,
      );
      return headroom === undefined ? [] : [{ ...headroom, node }];
    } catch (error) {
      logger.debug('a history does not know the free disk space of a node', { history, node, error });
      return [];
    }
  });
  return (await Promise.all(headrooms)).flat();
}

import { replicationFactorOf } from '../../host/replication-factor.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { RoleSuccession } from '../../state/placement/api/role-succession.ts';
import { placementOf } from '../../state/placement/feature.ts';
import { SharedClient } from './shared-client.ts';
import { roleName } from './shared-wire.ts';

/**
 * Starts shared data on a node, so that it can use and store shared maps, counters, sets and queues. They are kept in
 * *placement*, the cluster's replicated store for small state, as the role `roleName`.
 *
 * It also decides what happens to the node's entries at shutdown: without replication or a data directory, another node
 * is requested to take them over. Entries that no node takes over are logged as abandoned.
 */
export async function start(host: FeatureHost): Promise<SharedClient> {
  const { clock, random, logger } = host.parts;
  const placement = await placementOf(host);
  const hasReplication = replicationFactorOf(host) !== undefined;
  const hasDataDirectory = host.storage !== undefined;
  const findSuccessor = async (): Promise<void> => {
    // Stored data must not move to a node that may have no disk.
    if (hasReplication || hasDataDirectory) return;
    const ownsRecords = placement.info().some(({ role, records }) => role === roleName && records > 0);
    await new RoleSuccession(host.clusterParts.placementTable, roleName).requestSuccessor(clock, ownsRecords);
  };
  const onAbandoned = (entries: number): void => {
    // With replication, entries are reported as abandoned even when another node still has their replicas.
    if (hasReplication) return;
    if (!hasDataDirectory) logger.warn(lostMessage, { entries });
    // The entries are safe on disk, so warn only if other nodes remain that would miss them.
    else if (host.clusterParts.placementTable.nodes().length > 0) logger.warn(storedMessage, { entries });
  };
  return new SharedClient({
    placement,
    clock,
    random: random.fork('shared'),
    logger,
    isStrict: hasReplication,
    findSuccessor,
    abandoned: onAbandoned,
  });
}

const lostMessage =
  'shared data is lost with this shutdown, because no node stays that can take it: start the next node before you stop the last one, or set the option data';
const storedMessage =
  'shared data stays in the data directory of this node, and other nodes lack it until this one returns: call shared.join() on a node that stays';
